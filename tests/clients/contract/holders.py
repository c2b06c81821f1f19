"""The contract's clients as holders of a lock, for tests outside the contract."""

from contextlib import closing

from harness import eventually

from .clients import Coordctl, Library
from .history import Claim


def hold(stack, name, command, environment, ttl, lock=None):
    """Returns the client and its granted claim. The client ends with `stack`, and the lock has its name by default."""
    if name == "coordctl":
        client = Coordctl(name, command, environment, ttl)
        stack.callback(lambda: [process.kill() for process in client.processes])
    else:
        client = stack.enter_context(closing(Library(name, command, environment, ttl)))
    client.ask(claim := Claim(name, lock or name, ttl, "lock"))
    eventually(f"{name} has an answer", lambda: "granted" in claim or "ended" in claim)
    assert "granted" in claim, claim.describe(0)
    return client, claim
