"""Calls to the cluster: attempts at one member after another until a deadline, and the outcome of all of them."""

import asyncio
import contextlib
import random
from dataclasses import dataclass, replace

from ._directory import Directory
from ._errors import TRANSIENT, VERDICTS, Error, Outcome, make_error
from ._http import Request, Response
from ._login import Login
from ._settings import Settings
from ._tasks import log, now, spawn, within
from ._values import to_duration

_PATIENCE = 2.0  # a live member responds or refuses sooner
_PATIENCE_MAX = 600.0
_PAUSE_MIN, _PAUSE_MAX = 0.01, 0.2  # between two attempts, doubling
_SURVEY_INTERVAL = 30.0


@dataclass
class Call:
    """A request that is safe to repeat, and the state of its attempts."""

    request: Request
    deadline: float
    wait: float = 0.0  # for how long the request asks the member to hold its response back
    patience: float = _PATIENCE  # how much longer an attempt waits; doubles after each that times out
    number: str | None = None  # of a write: SESSION/NUMBER, which makes it apply once

    address: str | None = None  # of the latest attempt
    sent_at: float | None = None  # when the latest attempt was sent; None if it was not
    logins: int | None = None  # Login.count at the latest attempt; None if the login itself failed
    in_doubt: bool = False  # a failed attempt may have taken effect, or still may


class Cluster:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._directory = Directory(settings)
        self._login = Login(settings, self._directory)
        self._maintaining = False

    def deadline(self) -> float:
        return now() + self.settings.timeout

    async def call(self, call: Call) -> Response:
        call.patience = min(call.patience, self.settings.timeout / 2.5)  # leaves time for another member
        failure = Error("deadlineExceeded", "no member responded in time")
        pause, logged_in_again = _PAUSE_MIN, False
        while now() < call.deadline:
            call.address = call.sent_at = call.logins = None
            try:
                return await within(call.deadline, self._attempt(call))
            except TimeoutError:
                call.in_doubt |= call.sent_at is not None
                break
            except Error as error:
                failure = error
            log.debug("%s %s failed: %s", call.request.method, call.request.path, failure)
            # A member reports an expired session as in doubt because it does not know that no attempt came before.
            if call.sent_at is not None and failure.outcome != "notApplied" and failure.code != "sessionExpired":
                call.in_doubt = True
            if failure.code == "unauthenticated" and self._login.has_password and call.logins is not None:
                self._login.refused(call.logins)
                if not logged_in_again:
                    logged_in_again = True
                    continue
            if not self._prepare_retry(call, failure) or now() + failure.retry_after >= call.deadline:
                break
            await asyncio.sleep(min(failure.retry_after + pause * random.uniform(0.5, 1), call.deadline - now()))
            pause = min(2 * pause, _PAUSE_MAX)
        raise make_error(failure.code, failure.message, _outcome(call, failure), failure.retry_after)

    async def log_out(self, deadline: float) -> None:
        if self._login.has_password and self._login.token:
            with contextlib.suppress(Error):  # then the token expires
                await self.call(Call(Request("POST", "logout", {}), deadline))

    async def disconnect(self) -> None:
        await self._directory.close()

    async def _attempt(self, call: Call) -> Response:
        await self._login.ensure()
        call.logins = self._login.count
        call.address = await self._directory.choose()
        if not self._maintaining:
            self._maintaining = True
            spawn(self._survey_periodically())
            spawn(self._renew_token())
        connection = await self._directory.connect(call.address, call.patience)
        call.sent_at = now()
        # The member gives up first, so that its error arrives, with a cause and an outcome.
        timeout = to_duration(0.75 * max(0.0, min(call.patience, call.deadline - call.sent_at)))
        request = replace(call.request, query={**call.request.query, "timeout": timeout})
        response = await self._directory.send(connection, request, call.wait + call.patience,
                                              {"Idempotency-Key": call.number} if call.number else {})
        if response.draining:  # the member still serves, so no request waits for the survey
            spawn(self._directory.survey())
        return response

    def _prepare_retry(self, call: Call, failure: Error) -> bool:
        # If only the chosen member is unusable, for example for its certificate, a survey finds another.
        unusable = call.address is not None and call.sent_at is None and failure.code != "unauthenticated"
        if failure.code not in TRANSIENT and not unusable:
            return False
        if call.address is not None and failure.code != "overloaded":
            self._directory.failed(call.address)
        if failure.code == "deadlineExceeded":
            call.patience = min(2 * call.patience, _PATIENCE_MAX)
        return True

    async def _survey_periodically(self) -> None:
        """Follows the leader and the membership: all configured endpoints may be replaced while the client is idle."""
        pause = 1.0  # short at first, because the members of a new cluster publish their endpoints late
        while True:
            await asyncio.sleep(pause)
            pause = min(2 * pause, _SURVEY_INTERVAL)
            with contextlib.suppress(Error):
                await self._directory.survey()

    async def _renew_token(self) -> None:
        while self._login.has_password or self._login.token:
            if self._login.token and now() >= self._login.renew_at:
                try:
                    renewed = await self.call(Call(Request("POST", "login/renew", {}), self.deadline()))
                    self._login.renewed(renewed.json["ttl_ms"])
                except Error as error:
                    if error.code not in TRANSIENT:
                        log.warning("the login cannot be renewed: %s", error)
                        self._login.renewed(0)
            await asyncio.sleep(0.25 if self._login.renew_at < now() + 1 else 1)


def _outcome(call: Call, failure: Error) -> Outcome:
    if call.number is None or not call.in_doubt or failure.code in VERDICTS:
        return "notApplied"
    return "applied" if failure.outcome == "applied" else "unknown"
