"""The flags of coordctl's commands and the settings of coordd show no key or token. leaks.py has the global flags."""

import subprocess

from harness import BIN, ENVIRONMENT
from leaks import LONG_PASSWORD, secrets
from table import row
from table.clients import shows_a_secret


def expect_hidden(s, program, words, values):
    """The word @ stands for the value."""
    shown = []
    for name, value in values.items():
        done = subprocess.run([BIN / program, *(word.replace("@", value) for word in words.split())], cwd=s.folder,
                              env=ENVIRONMENT | {"COORDCTL_ENDPOINTS": s.stage.open.address}, timeout=60,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode, f"{name} is accepted"
        shown += [f"{name}: {done.stderr[:300]}"] * shows_a_secret(done.stdout + done.stderr)
    assert not shown, "\n".join(["", *shown])


def keys_and_tokens(s):
    return {name: value for name, value in secrets(s).items() if name != "password"}


@row(["coordctl"], words={"command": "@", "surplus": "get k @", "duration": "lock l --ttl=@", "file": "import -- @",
                          "number": "get k --rev=@", "folder": "cert issue --user app -- @"})
def coordctl_hides_it_as(s, words):
    expect_hidden(s, "coordctl", words, keys_and_tokens(s))


@row(["coordctl"], words={"config": "--config=@", "duration": "--history-keep=@", "address": "--join=@",
                          "key": "--tls-key=@ --tls-cert=../pki/n1.crt", "surplus": "@",
                          "ca": "--tls-ca=@ --tls-cert=../pki/n1.crt --tls-key=../pki/n1.key"})
def coordd_hides_it_as(s, words):
    expect_hidden(s, "coordd", f"--check-config {words}", keys_and_tokens(s))


@row(["coordctl"])
def coordd_hides_a_password_in_place_of_its_file(s):
    expect_hidden(s, "coordd", "--check-config --first-admin=root --first-admin-password-file=@",
                  {"password": LONG_PASSWORD})
