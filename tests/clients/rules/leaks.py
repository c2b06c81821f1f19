"""No error and no log shows a key, a password or a token, in any encoding and in any setting.

The rows only provoke the errors. The table checks each result, its causes and the logs for what `secret` was given.
"""

import base64
import json

from table import CLIENTS, HTTP, row, secret

FAILS, CONTENT = "^(?!ok)", "not .*its content"
LONG_PASSWORD = secret("kT9!vq/Zp2#mW7x+Lr4$bN8e")


def encode(text, how=base64.b64encode):
    return secret(how(text.encode()).decode())


def secrets(s):
    key, login = s.stage.pki.key, s.login(s.stage.secured).read_text()
    claims = json.dumps({"iss": "https://issuer.test", "sub": "system:serviceaccount:billing:app", "aud": "coord"})
    signed = ".".join(encode(part, base64.urlsafe_b64encode).strip("=")
                      for part in ('{"alg":"ES256"}', claims, key[40:104]))
    found = {"token": s.stage.secured.token, "signed token": signed, "password": LONG_PASSWORD,
             "line of a key": key.splitlines()[2], "body of a key": "".join(key.splitlines()[1:-1])}
    for name, text in ("key", key), ("login", login):
        found |= {name: text, f"{name} in base64": encode(text),
                  f"{name} in lines of base64": encode(text, base64.encodebytes),
                  f"{name} with blanks": text.replace("\n", " "), f"{name} without line breaks": text.replace("\n", ""),
                  f"{name} with escapes": text.replace("\n", "\\n")}
    return found


def beside(s, setting):
    """What the setting needs beside it to be used."""
    folder = s.stage.pki.folder
    needed = {"tls_cert": {"tls_key": folder / "app.key"}, "tls_key": {"tls_cert": folder / "app.crt"},
              "password_file": {"user": "app"}, "token_updates": {"token": "ended"}}.get(setting, {})
    return needed | ({} if setting == "login" else {"endpoints": s.stage.secured, "tls_ca": folder / "ca.crt"})


def misplace(s, setting, form, pattern):
    """As a variable or in code. The resolver of C++ is the system's, so its endpoints end with a malformed one."""
    end = ",:" if setting == "endpoints" and s.kind not in HTTP else ""
    s.check((name, {form(key): it for key, it in (beside(s, setting) | {setting: value + end}).items()}, pattern)
            for name, value in secrets(s).items())


FILES = dict.fromkeys(["login", "tls_ca", "tls_cert", "tls_key", "password_file"], CONTENT)
OTHERS = dict.fromkeys(["endpoints", "user", "tls", "stay", "token_updates"], FAILS)


@row(CLIENTS, setting=[*FILES, *OTHERS])
def variable_is_not_shown(s, setting):
    misplace(s, setting, str.upper, (FILES | OTHERS)[setting])


@row(CLIENTS)
def token_is_no_host_name(s):
    s.check([("token", {"ENDPOINTS": f"{s.stage.secured.token},:"}, r"endpoint 1\b")])


@row(CLIENTS)
def longest_name_of_a_user_is_no_secret(s):
    s.check([("long", {"ENDPOINTS": s.stage.open, "USER": "u" * 128, "PASSWORD": "ignored"}, "^ok")])


@row([*HTTP, "coordctl"])
def timeout_is_not_shown(s):
    misplace(s, "timeout", str.upper, "(?i)timeout")


@row([*HTTP, "coordctl"], setting=["login", "tls_ca", "tls_cert", "tls_key", "endpoints"])
def argument_is_not_shown(s, setting):
    misplace(s, setting, str, (FILES | OTHERS)[setting])


@row(["libcoord"])
def login_in_code_is_not_shown(s):
    misplace(s, "login", str, CONTENT)


@row(["node", "java"], setting=["password_file", "token_file"])
def path_of_a_secret_is_not_shown(s, setting):
    misplace(s, setting, str, CONTENT)


@row(CLIENTS)
def refused_credential_is_not_shown(s):
    reached = {name.upper(): it for name, it in beside(s, "").items()}
    s.check((name, reached | {"TOKEN": value}, FAILS) for name, value in secrets(s).items() if name != "token")
    s.check([("swapped", reached | {"USER": LONG_PASSWORD, "PASSWORD": "app"}, FAILS),
             ("joined", reached | {"USER": f"app:{LONG_PASSWORD}"}, FAILS),
             ("wrong", reached | {"USER": s.name, "PASSWORD": LONG_PASSWORD}, FAILS)])


@row(CLIENTS)
def password_in_a_url_is_not_shown(s):
    lists = [f"{scheme}app:{LONG_PASSWORD}@{s.stage.secured.address}" for scheme in ("", "https://")]
    s.check((each[:8], settings, FAILS)
            for each in lists for settings in ({"ENDPOINTS": each}, {"LOGIN": s.login(each)}))


@row(CLIENTS, setting=list(FILES))
def content_of_a_wrong_file_is_not_shown(s, setting):
    """Some of these files work."""
    settings = {key.upper(): it for key, it in beside(s, setting).items()}
    if setting == "password_file":
        settings = {"ENDPOINTS": s.stage.open, "USER": "app"}  # another member would slow down all logins
    s.check((name, settings | {setting.upper(): s.file(value)}, "") for name, value in secrets(s).items())
