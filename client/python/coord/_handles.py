"""The application's side of a hold: a handle for each use, and the reusable object that finds its caller's handle."""

import asyncio
import contextlib
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import replace
from types import EllipsisType, FrameType
from typing import Any, Generic, TypeVar

from . import _holds, _scopes
from ._core import Sender
from ._engine import Engines, Job
from ._errors import Error
from ._holds import Hold, Terms

T = TypeVar("T")
H = TypeVar("H", bound="Handle")

# The uses that the current thread, greenlet or task has begun. A new task inherits those of its creator.
_begun: ContextVar[tuple["weakref.ref[Handle]", ...]] = ContextVar("coord.begun", default=())
_mark: ContextVar[None] = ContextVar("coord.mark")  # only its tokens matter


class Handle:
    def __init__(self, engines: Engines, terms: Terms, acquirer_id: int) -> None:
        self._engines, self._hold, self._acquirer_id = engines, Hold(terms), acquirer_id
        self._origin = _mark.set(None)

    @property
    def held(self) -> bool:
        """Whether it and the holds around it are still held. It reads the clock, so it is right even after a pause."""
        return self._hold.held() and not self._hold.ended and not self._hold.outer_loss()

    def __repr__(self) -> str:
        return f"<{self._hold}, {'held' if self.held else 'not held'}>"

    def _is_callers(self) -> bool:
        """Whether the caller has begun this use, and not inherited it. A copy of a context refuses its tokens."""
        try:
            _mark.reset(self._origin)
        except (ValueError, RuntimeError):
            return False
        self._origin = _mark.set(None)
        return True

    def _start_acquire(self) -> Job[None]:
        self._hold.client = self._engines
        return self._engines.submit(_holds.acquire, self._hold)

    def _nest(self) -> None:
        """For a block. A lease is no reason to work, so it has no scope."""
        if self._hold.names:
            _scopes.nest(self._engines, self._hold)
            self._hold.check_outer()

    def _enter(self) -> None:
        if self._hold.names:
            _scopes.enter(self._engines, self._hold)

    def _check_context(self) -> None:
        """At the end of a block."""
        if self._hold.ref and self._hold.in_scope and not self._is_callers():
            _scopes.warn_of_split_block()

    def _start_release(self) -> Job[None]:
        return _release(self._engines, self._hold)

    @contextlib.contextmanager
    def _reporting_loss(self) -> Iterator[None]:
        try:
            yield
        except Error:
            if self._hold.loss is None:
                raise
        if self._hold.loss is not None:
            self._hold.on_loss()
            raise self._hold.loss
        if self._hold.outer_loss():
            self._hold.on_loss()
            self._hold.check_outer()


class LockHandle(Handle):
    @property
    def token(self) -> int:
        """The fencing token: greater than that of every earlier holder."""
        return self._hold.token

    @property
    def guard(self) -> str:
        """Text that another process can pass as `guard`, such as "lock:NAME:TOKEN"."""
        return self._hold.guard


class LeaseHandle(Handle):
    @property
    def id(self) -> int:
        assert self._hold.session is not None
        return int(self._hold.session.id)


class BaseAcquirer(Generic[H]):
    """Threads share it without a mutex: each access to `_uses` is one operation of the dict."""

    def __init__(self, engines: Engines, handle_type: type[H], terms: Terms) -> None:
        self._engines, self._handle_type, self._terms = engines, handle_type, terms
        # The granted uses, oldest first. Each has the frame of its `with` statement, or None after acquire().
        self._uses: dict[H, FrameType | None] = {}

    @property
    def held(self) -> bool:
        """Whether the caller holds it. Like `token`, `id` and `lost`, it never describes another thread's use."""
        return any(handle.held for handle in self._callers_uses()[-1:])

    @property
    def token(self) -> int:
        return int(handle_of(self).token)

    @property
    def id(self) -> int:
        return int(handle_of(self).id)

    def __repr__(self) -> str:
        return f"<reusable {self._terms}>"

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self._engines, self._handle_type, self._terms)

    def _new_handle(self, wait: float | None | EllipsisType = ...) -> H:
        terms = self._terms if wait is ... else replace(self._terms, wait=wait)
        handle = self._handle_type(self._engines, terms, id(self))
        # A caller that asks for a grant of its own must not take its creator's for it.
        kept = [each for each in _begun.get()
                if (use := each()) and (use._acquirer_id != id(self) or use._is_callers())]
        _begun.set((*kept, weakref.ref(handle)))
        _scopes.imply(self._engines, handle._hold)  # now, because wait_for() may run the request in another task
        return handle

    def _add(self, handle: H, frame: FrameType | None = None) -> H:
        self._forget_released()
        self._uses[handle] = frame
        forgotten = _forget_if_lost if frame is None else _release_forgotten
        weakref.finalize(handle, forgotten, weakref.ref(handle._hold)).atexit = False
        return handle

    def _acquired(self) -> list[H]:
        """The uses that the caller's release() may end: its own, or those that it has inherited."""
        self._forget_released()
        return [handle for handle in self._callers_uses() if self._uses.get(handle) is None]

    def _entered(self, frame: FrameType) -> list[H]:
        """The uses that may end with a block in the frame."""
        uses = {handle: at for handle, at in self._uses.copy().items() if at is not None}
        # The frame comes first, because generators interleave in one thread, and move between threads.
        return ([handle for handle, at in uses.items() if at is frame]
                or [handle for handle in self._callers_uses() if handle in uses]
                or (list(uses) if len(uses) == 1 else []))  # a block may be left from elsewhere

    def _pop(self, uses: list[H]) -> H:
        """The latest of them that has not ended."""
        if not (uses := [handle for handle in uses if handle in self._uses]):
            raise RuntimeError(f"this thread or task has not acquired the {self._terms}: call release() on the result "
                               "of acquire()")
        self._uses.pop(uses[-1], None)
        return uses[-1]

    def _forget_released(self) -> None:
        for handle, frame in self._uses.copy().items():
            if frame is None and handle._hold.ended:
                self._uses.pop(handle, None)

    def _callers_uses(self) -> list[H]:
        begun = _begun.get()
        return [handle for handle in self._uses.copy() if weakref.ref(handle) in begun]

    def _own(self) -> H:
        if not (own := self._callers_uses()):
            raise TypeError(f"this thread or task has not acquired the {self._terms}: use what `with ... as` or "
                            "acquire() gives")
        return own[-1]


class Block:
    """Cancels the task once if it is within the block."""

    def __init__(self, lost: asyncio.Event) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._lost = task, lost
        self._inside = self._cancelled = False
        self._cancellations = 0  # of the task, from before the block

    def interrupt(self) -> None:
        self._lost.set()
        if self._inside and not self._cancelled:
            self._cancelled = True
            self._task.cancel()

    def enter(self) -> None:
        self._inside, self._cancellations = True, self._task.cancelling()

    def leave(self) -> bool:
        """Returns whether a loss explains a cancellation of the task, and nothing else does."""
        self._inside = False
        others = self._task.uncancel() if self._cancelled else self._task.cancelling()
        return self._lost.is_set() and others <= self._cancellations  # a nested hold may have noticed the loss first


AnyLease = LeaseHandle | BaseAcquirer[Any] | int | None


def handle_of(argument: Any) -> Any:
    """For an acquirer, its caller's handle. Any other argument stays as it is."""
    return argument._own() if isinstance(argument, BaseAcquirer) else argument


def bind(operation: Callable[..., T], /, *args: Any, **kwargs: Any) -> Callable[[Sender], T]:
    """Looks the handles up and runs generators in the caller's thread, for an operation on the I/O thread."""
    def resolve(argument: Any) -> Any:
        return list(argument) if isinstance(argument, Iterator) else handle_of(argument)
    values, named = [resolve(each) for each in args], {name: resolve(each) for name, each in kwargs.items()}
    return lambda core: operation(core, *values, **named)


def _release(engines: Engines, hold: Hold) -> Job[None]:
    hold.end_scope()
    hold.ended, hold.client = True, None
    return engines.submit(_holds.release, hold)


def _forget_if_lost(weak_hold: "weakref.ref[Hold]") -> None:
    """A result of acquire() that is dropped while it is held is meant to last, and so is its guard."""
    if (hold := weak_hold()) and hold.loss:
        hold.end_scope()


def _release_forgotten(weak_hold: "weakref.ref[Hold]") -> None:
    """For a block that was entered by hand, and can no longer be left.

    The reference is weak because a loss's traceback leads from the hold back to its handle.
    """
    if (hold := weak_hold()) and not hold.ended and isinstance(hold.client, Engines):
        with contextlib.suppress(Error):
            _release(hold.client, hold)
