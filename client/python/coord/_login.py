"""The token that requests carry, and the login with a password that provides it."""

from ._directory import Directory
from ._errors import Error
from ._http import Request
from ._settings import Settings
from ._tasks import SingleFlight, now
from ._values import to_json

_PAUSE_MIN, _PAUSE_MAX = 1.0, 60.0  # after a refused password, doubling


class Login:
    def __init__(self, settings: Settings, directory: Directory) -> None:
        self.has_password = bool(settings.credentials.password)
        self.token = ""  # empty if there is none: with a certificate, or while access control is off
        self.renew_at = 0.0
        self.count = 0  # of logins so far
        self._settings, self._directory = settings, directory
        self._needed = self.has_password
        self._log_in_once = SingleFlight(self._log_in)
        self._refusal, self._refused_until, self._pause = "", 0.0, _PAUSE_MIN
        self._use(settings.credentials.token)

    async def ensure(self) -> None:
        if self._needed:
            if now() < self._refused_until:
                raise Error("unauthenticated", self._refusal)
            await self._log_in_once()

    def refused(self, count: int) -> None:
        """A member has refused a request that was sent after `count` logins."""
        if self.has_password and count == self.count:
            self._needed = True
            self._use("")

    def renewed(self, ttl_ms: int) -> None:
        self.renew_at = now() + (ttl_ms / 4000 or _PAUSE_MAX)

    def _use(self, token: str) -> None:
        self.token = token
        self._directory.headers.pop("Authorization", None)
        if token:
            self._directory.headers["Authorization"] = f"Bearer {token}"

    async def _log_in(self) -> None:
        credentials = self._settings.credentials
        request = Request("POST", "login", {}, {"user": credentials.user, "password": to_json(credentials.password)})
        try:
            login = (await self._directory.send_anonymously(request, max(2.0, self._settings.timeout / 2))).json
        except Error as error:
            if error.code == "unauthenticated":
                self._refusal, self._refused_until = error.message, now() + self._pause
                self._pause = min(2 * self._pause, _PAUSE_MAX)
            raise
        self._needed, self._pause = False, _PAUSE_MIN
        self.count += 1
        self._use(login.get("token", ""))
        self.renewed(login.get("ttl_ms", 0))
