"""A client's settings: its arguments, and for those left out the COORDCTL_ variables, as coordctl reads them.

An error shows no value that may be a secret in the wrong setting: client/holders.md has the rule.
"""

import math
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ._errors import Error, invalid
from ._pem import File as File, read_pem

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION_PART = r"(\d+\.?\d*|\.\d+)(ms|[smhd])"
_ENDPOINTS_LINE = re.compile(r"^endpoints[ \t]*[=:]([^#\n]*)", re.MULTILINE | re.IGNORECASE)
_ENDPOINT = re.compile(r"(?!.*[^.:]{64})([\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?", re.ASCII)
_NO_USER = re.compile(r"^coord_.{64}|-----|.{129}", re.DOTALL)


@dataclass(frozen=True)
class Tls:
    ca: File | None  # None: the system's
    cert: File | None
    key: File | None


@dataclass(frozen=True)
class Credentials:
    """A user with a password, a token, or nothing."""

    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    password_file: str = ""  # where the password came from
    token_updates: str = ""  # the file in which `coordctl lock` replaces the token of its command


@dataclass(frozen=True)
class Settings:
    endpoints: Sequence[str]
    timeout: float
    name: str
    tls: Tls | None
    credentials: Credentials
    stay: bool = False
    endpoints_file: str = ""  # the login file, if the endpoints came from it

    @property
    def by_certificate(self) -> bool:
        """Whether the certificate decides who the user is."""
        return bool(self.tls and self.tls.cert) and not (self.credentials.password or self.credentials.token)


@dataclass(frozen=True)
class LoginFile:
    """One PEM file with a line of endpoints, a user's key and certificate, and the CA."""

    setting: str = ""  # empty without one
    is_argument: bool = False

    @property
    def path(self) -> str:
        """Checked only when it is used, because arguments may replace all of a stale variable's file."""
        return _absolute(self.setting, "login (COORDCTL_LOGIN)")

    def variable(self, name: str) -> str:
        """One for the endpoints, TLS or credentials. The argument `login` hides these."""
        return "" if self.is_argument else _variable(name)


def _variable(name: str) -> str:
    return os.environ.get(f"COORDCTL_{name}", "").removeprefix("\ufeff").rstrip("\r\n")


def _absolute(file: File, setting: str) -> str:
    """Files are read again after the program may have changed its directory."""
    folder = os.path.dirname(path := os.fspath(file))
    if not (os.path.exists(path) or path.endswith((".pem", ".crt", ".key"))
            or (folder.strip("/") and os.path.isdir(folder))):
        raise invalid(f"{setting} must be the path of a file that exists, and not its content")
    return os.path.abspath(path)


def read_login(given: File | None) -> LoginFile:
    if given == "":
        raise invalid("login is empty: pass the path of a login file")
    return LoginFile(_variable("LOGIN") if given is None else os.fspath(given), given is not None)


def read_endpoints_line(path: str) -> list[str]:
    try:
        text = read_pem(path).decode(errors="replace")
    except (OSError, ValueError) as error:
        raise Error("tls", f"cannot read the login file {path}: {error}") from None
    if not (line := _ENDPOINTS_LINE.search(text)) or not line[1].strip():
        raise invalid(f"the login file {path} names no endpoints: put 'endpoints = HOST:PORT,...' on a line of its own")
    if "\n-----END" not in text:  # it may be half-written, and end within an address
        raise Error("tls", f"the login file {path} has no certificate in PEM format")
    return _parse_endpoints(re.sub("[\"']", "", line[1]), f"the login file {path}")


def read_endpoints(given: str | Sequence[str] | None, login: LoginFile, tls: bool | None) -> tuple[list[str], str]:
    """Also returns the login file, if they came from it."""
    source = "COORDCTL_ENDPOINTS" if given is None else "the argument endpoints"
    if given is None and not (given := login.variable("ENDPOINTS")):
        if login.setting and tls is False and not login.is_argument:
            raise invalid("COORDCTL_LOGIN needs TLS: leave out tls=False, or pass other endpoints")
        if not login.setting and _variable("ENDPOINT"):
            raise invalid("COORDCTL_ENDPOINT has no effect: set COORDCTL_ENDPOINTS instead, or unset it")
        if login.setting:
            return read_endpoints_line(login.path), login.path
        given = "127.0.0.1"
    return _parse_endpoints(given if isinstance(given, str) else ",".join(given), source), ""


def _parse_endpoints(text: str, source: str) -> list[str]:
    endpoints = []
    for number, word in enumerate(re.findall(r"[^,;\s]+", text), 1):
        if "://" in word:
            raise invalid(f"endpoint {number} of {source} is a URL: write HOST:PORT, and pass login or tls_ca for TLS")
        if not (match := _ENDPOINT.fullmatch(word)) or not 0 < int(match[2] or 1) < 65536:
            raise invalid(f"endpoint {number} of {source} is not HOST:PORT")
        endpoints.append(f"{match[1]}:{match[2] or 4701}")
    if not endpoints:
        raise invalid(f"no endpoint is given in {source}")
    return list(dict.fromkeys(endpoints))


def read_timeout(given: float | None) -> float:
    if given is None:
        text = _variable("TIMEOUT") or "5s"
        if not re.fullmatch(f"({_DURATION_PART})+", text):
            raise invalid("COORDCTL_TIMEOUT must be a duration such as 500ms or 10s")
        given = sum(float(number) * _UNITS[unit] for number, unit in re.findall(_DURATION_PART, text))
    if not 0 < given < math.inf:
        raise invalid(f"the timeout must be a positive number of seconds, not {given}")
    return given


def read_name(given: str | None) -> str:
    name = given or Path(sys.argv[0] if sys.argv else "").name
    return name.encode(errors="replace").decode() if name not in ("", "-", "-c") else "python"


def read_switch(given: bool | None, name: str) -> bool:
    if given is None:
        word = _variable(name).lower()
        given = word in ("1", "true", "yes", "on")
        if not given and word not in ("", "0", "false", "no", "off"):
            raise invalid(f"COORDCTL_{name} must be true or false")
    return given


def read_tls(enable: bool | None, ca: File | None, cert: File | None, key: File | None, login: LoginFile) -> Tls | None:
    are_arguments = bool(cert or key)
    if enable is not False:
        ca = ca or login.variable("TLS_CA")
        if not are_arguments:
            cert, key = login.variable("TLS_CERT"), login.variable("TLS_KEY")
    if login.is_argument or (login.setting and enable is not False):
        if not cert and not key:
            cert = key = login.path
        elif are_arguments == login.is_argument:
            raise invalid("give a login file (COORDCTL_LOGIN) or a certificate (COORDCTL_TLS_CERT), not both")
        ca = ca or login.path
    enable = login.is_argument or read_switch(enable, "TLS")
    if bool(cert) != bool(key):
        raise invalid("tls_cert and tls_key (COORDCTL_TLS_CERT and COORDCTL_TLS_KEY) go together")
    files = [_absolute(file, f"tls_{name} (COORDCTL_TLS_{name.upper()})") if file else None
             for name, file in [("ca", ca), ("cert", cert), ("key", key)]]
    return Tls(*files) if enable or ca or cert else None


def read_credentials(user: str | None, password: str | None, token: str | None, login: LoginFile) -> Credentials:
    if token and (user or password):
        raise invalid("pass either a token, or a user and a password")
    if not token:
        # The variable's token may be another user's, left over in the shell.
        token = "" if user or password else login.variable("TOKEN")
        user = user or login.variable("USER")
        password_file = "" if password else login.variable("PASSWORD_FILE")
        password = password or login.variable("PASSWORD")
        if _NO_USER.search(user):
            raise invalid("the user's name looks like a key or a token")
        if user and password_file:
            password_file = _absolute(password_file, "COORDCTL_PASSWORD_FILE")
            return Credentials(user, read_password(password_file), password_file=password_file)
        if user and password:
            return Credentials(user, password)
        if not token and user:
            # Without the user, which may be NAME:PASSWORD.
            raise invalid("there is no password: pass password, or set COORDCTL_PASSWORD or COORDCTL_PASSWORD_FILE")
        if not token and (password or password_file):
            raise invalid("there is a password but no user: pass user, or set COORDCTL_USER")
    token = token.removeprefix("\ufeff").rstrip("\r\n")
    if not re.fullmatch("[!-~]*", token):
        raise invalid("the token has spaces or other characters that no token has: get one from coordctl login")
    return Credentials(token=token, token_updates=token and login.variable("TOKEN_UPDATES"))


def read_token_update(credentials: Credentials) -> str | None:
    """The file has one line: the current token and the original one."""
    try:
        current, original = Path(credentials.token_updates).read_text().split()
    except (OSError, ValueError):
        return None
    return current if original == credentials.token else None


def read_password(file: str) -> str:
    try:
        text = Path(file).read_text("utf-8-sig", "surrogateescape")
    except OSError as error:
        raise Error("io", f"cannot read the password file {file}: {error.strerror}") from None
    if re.search("[\0\udc80-\udcff]", text):
        raise invalid(f"the password file {file} is not text in UTF-8")
    lines = [line for line in text.split("\n") if line.strip(" \t")]
    if len(lines) != 1:
        raise invalid(f"the password file {file} must have one line, not {len(lines)}")
    return lines[0]
