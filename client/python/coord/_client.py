"""The blocking client."""

import contextlib
import functools
import inspect
import sys
import threading
from collections.abc import Callable, Coroutine
from types import EllipsisType, FrameType
from typing import Any, Concatenate, ParamSpec, TypeVar, cast

from . import _holds, _jobs, _operations, _scopes, _service, _shards, _watches, _workers
from ._core import Core, Sender
from ._engine import BaseClient
from ._errors import Error
from ._groups import Group, mirror_of
from ._handles import BaseAcquirer, Handle, LeaseHandle, LockHandle, bind
from ._holds import Unguarded
from ._tasks import now, run_inline
from ._values import Data, Event, Leader, to_bytes
from ._views import View
from ._workers import Leadership, Shard, Worker

P = ParamSpec("P")
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])
H = TypeVar("H", bound="_Handle")


class _Handle(Handle):
    lost: threading.Event

    def release(self) -> None:
        """Ends this use, from any thread. Raises LockLost if it was lost."""
        with self._reporting_loss():
            job = self._start_release()
            job.done.wait()  # the release continues after Ctrl-C
            job.result()

    def _acquire(self) -> None:
        self.lost = _holds.Alarm(self._hold)
        self._hold.on_loss = self.lost.set
        acquired = self._start_acquire()
        with self._hold.at_outer_loss(lambda _: acquired.cancel()):
            acquired.done.wait()
        self._hold.check_outer()
        acquired.result()


class Lock(LockHandle, _Handle):
    """One grant of a lock or a leadership. `lost` is set when it is lost, and not when it is released."""


class Lease(LeaseHandle, _Handle):
    """A lease that the client renews. `lost` is set when it is lost, and not when it is revoked."""


class Acquirer(BaseAcquirer[H]):
    """A reusable lock, campaign or lease: a context manager and a decorator, with acquire() and release().

    Each use has a claim of its own, so threads that share the object exclude each other. It is not reentrant.
    """

    def acquire(self, *, wait: float | None | EllipsisType = ...) -> H:
        """Returns the grant, which lasts until release(). `wait` replaces the object's own for this use."""
        return self._begin(self._new_handle(wait))

    def release(self) -> None:
        """Ends the caller's latest acquire(), never another thread's. Raises LockLost if it was lost."""
        self._pop(self._acquired()).release()

    @property
    def lost(self) -> threading.Event:
        return self._own().lost

    def __enter__(self) -> H:
        return self._begin(self._new_handle(), sys._getframe(1))

    def _begin(self, handle: H, frame: FrameType | None = None) -> H:
        try:
            if frame is not None:
                handle._nest()
            handle._acquire()
            if frame is not None:
                handle._enter()
            return self._add(handle, frame)
        except BaseException:  # also from a signal's handler, just after the grant
            self._uses.pop(handle, None)
            with contextlib.suppress(Error):
                handle.release()
            raise

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        handle = self._pop(self._entered(sys._getframe(1)))
        try:
            handle._check_context()
            _scopes.leave(handle._hold)
            handle.release()
        except Error:
            if kind is None:
                raise

    def __call__(self, function: F) -> F:
        """Each call runs in a `with` block. That of a generator lasts from its first item to its end."""
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"an async function needs the {self._terms} of an AsyncClient")

        def call(*args: Any, **kwargs: Any) -> Any:
            with self:
                return function(*args, **kwargs)

        def generate(*args: Any, **kwargs: Any) -> Any:
            with self as handle:
                _scopes.leave(handle._hold)  # or the consumer's writes would get the guard
                return (yield from function(*args, **kwargs))
        return cast(F, functools.wraps(function)(generate if inspect.isgeneratorfunction(function) else call))


class Watch(_watches.Feed[T]):
    """An iterator for one reader. It ends only with close(), or with an error that no retry can mend."""

    def next(self, timeout: float | None = None) -> T:
        """Raises TimeoutError after `timeout`; the watch then continues where it was."""
        until = None if timeout is None else now() + timeout
        while signal := self._pending():
            if not signal.wait(None if until is None else until - now()):
                raise TimeoutError
        if self._closed:
            raise StopIteration
        return self._take()

    def _start(self) -> "Watch[T]":
        while signal := self._pending(start_only=True):
            signal.wait()
        return self

    def __next__(self) -> T:
        return self.next()

    def __iter__(self) -> "Watch[T]":
        return self

    def __enter__(self) -> "Watch[T]":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _method(operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate["Client", P], T]:
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._engines.submit(bind(operation, *args, **kwargs)).wait()
    functools.update_wrapper(method, operation)
    return method


def _inline(operation: Callable[Concatenate[Sender, P], Coroutine[Any, Any, T]]
            ) -> Callable[Concatenate["Client", P], T]:
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        if not writes:
            return run_inline(bind(operation, *args, **kwargs)(self._engines.lines()))
        with _scopes.guarded(self._engines, kwargs) as named:
            return run_inline(bind(operation, *args, **named)(self._engines.lines()))
    writes = operation in _operations.WRITES
    functools.update_wrapper(method, operation)
    return method


class Client(BaseClient):
    """A client of one cluster. Share it between all threads of a process."""

    get = _inline(_operations.get)
    list = _inline(_operations.list_keys)
    count = _inline(_operations.count)
    put = _inline(_operations.put)
    delete = _inline(_operations.delete)
    cas = _inline(_operations.cas)
    increment = _inline(_operations.increment)
    txn = _inline(_operations.transact)
    lease_grant = _method(_operations.lease_grant)
    lease_renew = _method(_operations.lease_renew)
    lease_revoke = _method(_operations.lease_revoke)
    claims = _method(_operations.claims)
    leader = _method(_operations.leader)
    proclaim = _method(_operations.proclaim)
    job_list = _method(_jobs.job_list)
    job_show = _method(_jobs.job_show)
    job_forget = _method(_jobs.job_forget)

    def lock(self, *names: Data, ttl: float = 10, wait: float | None = None, shared: bool = False, permits: int = 1,
             take: int = 1, delay: float = 0, guard: Unguarded | None = None) -> Acquirer[Lock]:
        """A reusable lock, held during a `with` block. Leaving the block raises LockLost if the lock was lost.

        An exclusive lock guards the writes to keys that the block makes through this client, also in its tasks. After
        acquire(), it guards the caller until the release. With `guard=coord.UNGUARDED` it guards nothing.

        Several names are granted in one step. The lock outlives a dead holder by `ttl`, and then stays free for
        `delay`. After `wait` (default: no limit) the call raises LockBusy. A lock with `permits` admits holders until
        that many are taken, and this one takes `take`.
        """
        terms = _holds.for_lock(names, ttl=ttl, wait=wait, shared=shared, permits=permits, take=take, delay=delay,
                                guard=guard)
        return Acquirer(self._engines, Lock, terms)

    def campaign(self, election: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 delay: float = 0, guard: Unguarded | None = None) -> Acquirer[Lock]:
        """Leads the election during a `with` block, and publishes the value. Otherwise it is like lock()."""
        terms = _holds.for_election(election, value, ttl=ttl, wait=wait, delay=delay, guard=guard)
        return Acquirer(self._engines, Lock, terms)

    def lease(self, ttl: float = 10) -> Acquirer[Lease]:
        """A lease that is renewed during a `with` block, and revoked at its end. It can be lost like a lock."""
        return Acquirer(self._engines, Lease, _holds.for_lease(ttl))

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None,
              previous: bool = False) -> Watch[Event]:
        """Every change of the key or prefix after the revision `after` (default: from now on), once and in order."""
        return Watch(self._engines, _watches.changes_of(key, prefix=prefix, previous=previous), after)._start()

    def observe(self, election: Data) -> Watch[Leader | None]:
        """The election's current leader, and then every change. None means that nobody leads."""
        return Watch(self._engines, _watches.leaders_of(election), None)._start()

    def lead(self, name: Data, value: Data, work: Callable[[Leadership], object], *, ttl: float = 10, delay: float = 0,
             until: threading.Event | None = None, guard: Unguarded | None = None,
             on_error: Callable[[Leadership, Exception], object] | None = None) -> None:
        """Calls `work` in this thread whenever it leads the election, through losses and outages.

        The work must return when its `stop` is set. The call resigns and ends when the work returns earlier or raises
        an exception, or when `until` is set. With `on_error`, it resigns at an exception, passes that to the handler,
        and campaigns again after a pause.
        """
        terms = _holds.for_election(name, value, ttl=ttl, wait=None, delay=delay, guard=guard)
        service = _service.Service(terms, _service.lead, reports=on_error is not None)
        _workers.lead(self._engines, service, work, until, on_error)

    def join(self, name: Data, value: Data, *, shards: int = 0, work: Callable[[Shard], object] | None = None,
             ttl: float = 10, delay: float = 0, wait: float | None = None, until: threading.Event | None = None,
             on_error: Callable[[Shard, Exception], object] | None = None, worker_id: Data | None = None,
             return_within: float = 0, guard: Unguarded | None = None) -> Worker:
        """Joins the group, and calls `work` in a thread for each shard that it gets, through losses and outages.

        The work must return when its `stop` is set. The worker leaves at the end of its `with` block, when the work
        raises an exception, or when `until` is set. Raises TimeoutError unless it has joined within `wait`.

        With `on_error`, an exception goes to that handler instead, and the shard's work runs again after a pause. All
        workers with one `worker_id` have one share, whose shards wait `return_within` for the next of them.
        """
        terms = _shards.for_group(name, value, shards=shards, work=work, ttl=ttl, delay=delay, worker_id=worker_id,
                                  return_within=return_within, guard=guard)
        service = _service.Service(terms, _shards.serve, reports=on_error is not None)
        return Worker(self._engines, service, work, until, on_error)._join(wait)

    def run_once(self, name: Data, work: Callable[[_jobs.Run], object], *, id: Data | None = None,
                 window: float | None = None, expect_every: float | None = None, retry: bool = True, ttl: float = 10,
                 wait: float | None = None, delay: float = 0, max_time: float | None = None,
                 guard: Unguarded | None = None) -> bool:
        """Calls `work` in this thread unless the job's run is done, and waits while another caller attempts it.

        It returns only if the run is done: True if by this call. An exception of the work fails the attempt, and
        reaches the caller. The work must return when its `stop` is set, and the call then raises LockLost.

        `id` names the run. With `window` instead, it is the latest run if that began within so many seconds. Without
        `retry` it gets no second attempt. The job is overdue if no run is done for `expect_every`.

        After `max_time` seconds `stop` is set. The lock stays held until the work ends. The attempt has then failed,
        and the call raises an Error with the code "deadlineExceeded".
        """
        call = _jobs.JobCall(name, id=id, window=window, expect_every=expect_every, retry=retry, ttl=ttl, wait=wait,
                             delay=delay, max_time=max_time, guard=guard)
        return _jobs.run_once(self._engines, call, work)

    def view(self, prefix: Data, *, wait: float | None = None) -> View:
        """A local copy of the prefix that stays current. Raises TimeoutError unless it has arrived within `wait`."""
        return View(self._engines, to_bytes(prefix), wait)._start()

    def group(self, name: Data, *, wait: float | None = None) -> Group:
        """A view of the group's workers and of the owners of its shards."""
        return Group(self._engines, mirror_of(name), wait)._start()

    def close(self) -> None:
        """Fails the outstanding operations. A lock whose block is still running is lost, and left to expire."""
        self._engines.close().wait()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
