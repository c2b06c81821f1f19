"""The exceptions, and the classes of error codes."""

import traceback
from typing import Literal

Outcome = Literal["notApplied", "applied", "unknown"]

# Another attempt, perhaps at another member, may succeed.
TRANSIENT = frozenset({"notLeader", "noQuorum", "deadlineExceeded", "overloaded", "shuttingDown", "unreachable",
                       "connectionLost", "cancelled", "memberRemoved", "requestTimeout"})
# These may be the fault of one member, or of the way to it.
PATH_FAILURES = (TRANSIENT - {"overloaded"}) | {"tls", "unsupported", "internal", "wrongCluster"}
# Only the replicated state returns these, so they are the result of every attempt of a numbered write.
VERDICTS = frozenset({"leaseNotFound", "lockNotFound", "lockNotHeld", "lockBusy", "staleToken", "lockModeMismatch",
                      "keyNotFound", "notANumber", "numberOverflow"})


class Error(Exception):
    """A failed operation.

    `code` names the cause, such as "noQuorum". `outcome` says whether a write took effect, over all its attempts.
    """

    retry_after = 0.0  # seconds, if a member asked for a pause, or keeps refusing the certificate
    _guard = ""  # that has refused a write
    _cluster = ""  # the id of the cluster whose member has sent it
    _is_page = False  # a proxy has responded, and its status does not suggest an outage
    _refusal = ""  # why this address has refused the request, if another one may accept it

    def __init__(self, code: str, message: str, outcome: Outcome = "notApplied") -> None:
        super().__init__(code, message, outcome)
        self.code, self.message, self.outcome = code, message, outcome

    def __str__(self) -> str:
        outcome = "" if self.outcome == "notApplied" else f", outcome {self.outcome}"
        return f"{self.message} ({self.code}{outcome})"


class LockBusy(Error):
    """The lock or leadership was not free within the wait. The message names the holders."""


class LockLost(Error):
    """The lock, leadership or lease was lost, or a guard refused a write."""


def make_error(code: str, message: str, outcome: Outcome, retry_after: float) -> Error:
    kind = {"lockBusy": LockBusy, "lockNotHeld": LockLost, "staleToken": LockLost}.get(code, Error)
    error = kind(code, message, outcome)
    error.retry_after = retry_after
    return error


def is_foreign(error: Exception) -> bool:
    """Whether the application has raised it in the middle of this package's code, as a signal's handler can."""
    return any((frame.f_globals.get("__package__") or frame.f_globals.get("__name__"))
               not in (__package__, "ssl", "json", "urllib") for frame, _ in traceback.walk_tb(error.__traceback__))


def invalid(message: str) -> Error:
    return Error("invalidArgument", message)
