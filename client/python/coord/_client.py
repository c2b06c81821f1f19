"""The blocking client."""

import contextlib
import functools
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import AbstractContextManager
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _holds, _operations, _watches
from ._core import Core
from ._engine import BaseClient
from ._errors import Error
from ._holds import Hold, LeaseHandle, LockHandle
from ._tasks import now
from ._values import Data, Event, Leader

P = ParamSpec("P")
T = TypeVar("T")
H = TypeVar("H", "Lock", "Lease")


class Lock(LockHandle):
    """A lock or a leadership. `lost` is set when it is lost, and not when it is released."""

    lost: threading.Event


class Lease(LeaseHandle):
    """A lease that the client renews. `lost` is set when it is lost, and not when it is revoked."""

    lost: threading.Event


class Watch(_watches.Feed[T]):
    """An iterator for one reader. It ends only with close(), or with an error that no retry can mend."""

    def next(self, timeout: float | None = None) -> T:
        """Raises TimeoutError after `timeout`; the watch then continues where it was."""
        until = None if timeout is None else now() + timeout
        while not self._items and not self._closed:
            self._advance(None if until is None else max(0.0, until - now()))
        if self._closed:
            raise StopIteration
        return self._items.popleft()[1]

    def _advance(self, timeout: float | None) -> None:
        poll = self._current_poll()
        with contextlib.suppress(CancelledError):  # by close()
            poll.exception(timeout)
        self._collect(poll)

    def __next__(self) -> T:
        return self.next()

    def __iter__(self) -> "Watch[T]":
        return self

    def __enter__(self) -> "Watch[T]":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _wait(future: Future[T]) -> T:
    try:
        return future.result()
    finally:
        future.cancel()  # after Ctrl-C


def _method(operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate["Client", P], T]:
    def method(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return _wait(self._engines.submit(operation, *args, **kwargs))
    functools.update_wrapper(method, operation)
    return method


class Client(BaseClient):
    """A client of one cluster. Share it between all threads of a process."""

    get = _method(_operations.get)
    list = _method(_operations.list_keys)
    count = _method(_operations.count)
    put = _method(_operations.put)
    delete = _method(_operations.delete)
    cas = _method(_operations.cas)
    increment = _method(_operations.increment)
    txn = _method(_operations.transact)
    lease_grant = _method(_operations.lease_grant)
    lease_renew = _method(_operations.lease_renew)
    lease_revoke = _method(_operations.lease_revoke)
    leader = _method(_operations.leader)
    proclaim = _method(_operations.proclaim)

    def lock(self, *names: Data, ttl: float = 10, wait: float | None = None, shared: bool = False, permits: int = 1,
             take: int = 1, delay: float = 0) -> AbstractContextManager[Lock]:
        """Holds the lock during a `with` block. Leaving the block raises LockLost if the lock was lost.

        Several names are granted in one step. The lock outlives a dead holder by `ttl`, and then stays free for
        `delay`. After `wait` (default: no limit) the call raises LockBusy. A lock with `permits` admits holders until
        that many are taken, and this one takes `take`.
        """
        hold = _holds.for_lock(names, ttl=ttl, wait=wait, shared=shared, permits=permits, take=take, delay=delay)
        return self._holding(Lock(hold))

    def campaign(self, election: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 delay: float = 0) -> AbstractContextManager[Lock]:
        """Leads the election during a `with` block, and publishes the value. Otherwise it is like lock()."""
        return self._holding(Lock(_holds.for_election(election, value, ttl=ttl, wait=wait, delay=delay)))

    def lease(self, ttl: float = 10) -> AbstractContextManager[Lease]:
        """A lease that is renewed during a `with` block, and revoked at its end. It can be lost like a lock."""
        return self._holding(Lease(_holds.for_lease(ttl)))

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None,
              previous: bool = False) -> Watch[Event]:
        """Every change of the key or prefix after the revision `after` (default: from now on), once and in order."""
        watch = Watch(self._engines, _watches.changes_of(key, prefix=prefix, previous=previous), after)
        watch._advance(None)
        return watch

    def observe(self, election: Data) -> Watch[Leader | None]:
        """The election's current leader, and then every change. None means that nobody leads."""
        watch = Watch(self._engines, _watches.leaders_of(election), None)
        watch._advance(None)
        return watch

    def close(self) -> None:
        """Fails the outstanding operations. A lock whose block is still running is lost, and left to expire."""
        self._engines.close().result()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _holding(self, handle: H) -> AbstractContextManager[H]:
        handle._manager = manager = self._manage(handle)
        return manager

    @contextlib.contextmanager
    def _manage(self, handle: H) -> Iterator[H]:
        hold = handle._hold
        handle.lost = threading.Event()
        hold.on_loss = handle.lost.set
        try:
            _wait(self._engines.submit(_holds.acquire, hold))
            yield handle
        except BaseException:
            with contextlib.suppress(Error):
                self._release(hold)
            raise
        self._release(hold)

    def _release(self, hold: Hold) -> None:
        try:
            self._engines.submit(_holds.release, hold).result()  # continues after Ctrl-C
        except Error:
            if hold.loss is None:
                raise
        if hold.loss is not None:
            hold.on_loss()
            raise hold.loss
