"""The token that requests carry, and the login with a password that provides it."""

import contextlib
import os

from ._directory import Directory
from ._errors import Error
from ._http import Request
from ._log import log
from ._pool import Pool
from ._settings import Settings, read_password, read_token_update
from ._tasks import SingleFlight, now
from ._values import to_json

_PAUSE_MIN, _PAUSE_MAX = 1.0, 60.0  # before a refused password is sent again
_PAUSE_GROWTH = 1.25  # leaves a holder several tries within its TTL


class Login:
    def __init__(self, settings: Settings, directory: Directory, pool: Pool) -> None:
        self.has_password = bool(settings.credentials.password)
        self.may_change = bool(settings.credentials.password_file or settings.credentials.token_updates
                               or settings.by_certificate)
        self.token = ""  # empty if there is none: with a certificate, or while access control is off
        self.renew_at = 0.0
        self.count = 0  # of logins so far
        self._credentials, self._directory, self._pool = settings.credentials, directory, pool
        self._password = settings.credentials.password
        self._needed = self.has_password
        self._log_in_once = SingleFlight(self._log_in)
        self._refusal, self._refused_until, self._pause = "", 0.0, _PAUSE_MIN
        self._use(settings.credentials.token)

    async def ensure(self) -> None:
        if self._needed:
            if now() < self._refused_until and not self._reread_password():
                raise Error("unauthenticated", self._refusal)
            await self._log_in_once()

    def refused(self, count: int) -> None:
        """A member has refused a request that was sent after `count` logins."""
        if count == self.count:
            if self.has_password:
                self._needed = True
                self._use("")
            elif (token := read_token_update(self._credentials)) and token != self.token:
                self.count += 1
                self._use(token)

    def renewed(self, ttl_ms: int) -> None:
        self.renew_at = now() + (ttl_ms / 4000 or _PAUSE_MAX)

    def _use(self, token: str) -> None:
        self.token = token
        self._pool.credentials = {"Authorization": f"Bearer {token}"} if token else {}

    def _reread_password(self) -> bool:
        """Returns whether it has changed."""
        refused = self._password
        if os.path.isfile(self._credentials.password_file):  # opening a pipe again would block
            with contextlib.suppress(Error):  # the file is being replaced
                self._password = read_password(self._credentials.password_file)
        if self._password != refused:
            self._refused_until, self._pause = 0.0, _PAUSE_MIN
        return self._password != refused

    async def _log_in(self) -> None:
        if self._password.startswith("eyJ"):  # a signed token: a newer one is valid at once
            self._reread_password()
        request = Request("POST", "login", {}, {"user": self._credentials.user, "password": to_json(self._password)})
        try:
            login = (await self._directory.send_anonymously(request)).json
        except Error as error:
            if error.code == "unauthenticated":
                if self._reread_password():
                    return await self._log_in()
                log.warning("the login was refused: %s", error)
                self._refusal, self._refused_until = error.message, now() + self._pause
                self._pause = min(_PAUSE_GROWTH * self._pause, _PAUSE_MAX)
            raise
        self._needed, self._pause = False, _PAUSE_MIN
        self.count += 1
        self._use(login.get("token", ""))
        self.renewed(login.get("ttl_ms", 0))
