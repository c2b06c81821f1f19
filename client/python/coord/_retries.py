"""Retries without a deadline, for lead(), view() and join()."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._core import Core
from ._errors import TRANSIENT, Error
from ._log import log

T = TypeVar("T")

# Waiting, or starting over, can mend these.
PASSING = TRANSIENT | {"sessionExpired", "leaseNotFound", "lockCancelled", "storageFull", "compacted"}


def pause_after(error: BaseException) -> float:
    """It does not grow, because each call backs off within its own timeout."""
    return random.uniform(0.2, 0.3) + (error.retry_after if isinstance(error, Error) else 0.0)


class Retries:
    def __init__(self, subject: str) -> None:
        self.subject = subject
        self.accepted = False  # until then, an error such as "tls" means that a setting is wrong
        self._failure = ""  # the latest, unless an attempt has succeeded since

    async def run(self, core: Core, attempt: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                result = await attempt()
                self._failure = ""
                return result
            except Error as error:
                if error.code not in PASSING and not (self.accepted and core.cluster.may_pass(error)):
                    raise
                if not self._failure:
                    log.warning("the %s waits for the cluster: %s", self.subject, error)
                self._failure = str(error)
                await asyncio.sleep(pause_after(error))

    def timed_out(self) -> TimeoutError:
        return TimeoutError(f"the {self.subject} did not start in time: {self._failure or 'no member responded'}")
