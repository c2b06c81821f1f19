"""What the rows are written with. ../README.md explains it."""

import contextlib
import itertools
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Callable

from harness import Member, eventually

from .clients import CLIENTS, HTTP, LIBRARIES, PATIENCE, secret
from .proxy import CUT, SILENCE, Proxy, always, in_turn, page, refusal, replacing
from .stage import CURVE, PASSWORD, shared

__all__ = ["CLIENTS", "CURVE", "CUT", "HTTP", "LIBRARIES", "PASSWORD", "SILENCE", "always", "in_turn", "page",
           "refusal", "replacing", "row", "secret", "shared"]
ROWS = []


@dataclass
class Row:
    name: str
    clients: list[str]
    tier: str
    play: Callable


def row(clients, tier="first", **choices):
    """Makes a row of the function, or one for each combination of the choices, which are lists or dictionaries."""
    def add(function):
        labelled = [each.items() if isinstance(each, dict) else zip(each, each) for each in choices.values()]
        for chosen in itertools.product(*labelled):
            name = ".".join([function.__module__, function.__name__, *(str(label) for label, _ in chosen)])
            values = dict(zip(choices, (value for _, value in chosen)))
            ROWS.append(Row(name, clients, tier, lambda scene, values=values: function(scene, **values)))
        return function
    return add


class Scene(contextlib.ExitStack):
    """One row in one language. All that it makes ends with it."""

    def __init__(self, stage, driver):
        super().__init__()
        self.stage, self.driver, self.kind = stage, driver, driver.kind
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="row-", dir=stage.folder)))
        self.name = self.folder.name  # for its keys and locks
        self._proxies, self._numbers = self.enter_context(contextlib.ExitStack()), itertools.count()

    def client(self, own_process=False, **settings):
        client = self.driver.client({key: _text(value) for key, value in settings.items()}, own_process)
        self.callback(client.close)
        return client

    def proxy(self, target=None, script=None, tls=False, **at):
        proxy = Proxy(target or self.stage.open, script, tls=self.stage.pki.server_context() if tls else None, **at)
        self._proxies.callback(proxy.down)  # after the clients have closed their sessions
        return proxy

    def host_name(self, *targets):
        """Returns an endpoint whose IP addresses have a proxy to each target, and those proxies."""
        proxies, name = [], f"h{next(self._numbers)}.{self.name.replace('_', '')}x.test"
        for number, target in enumerate(targets, 1):
            proxies.append(self.proxy(target, host=f"127.0.0.{number}", port=proxies and proxies[0].port))
        with open(self.driver.folder / "hosts", "a") as hosts:
            hosts.write("".join(f"{each.host} {name}\n" for each in proxies))
        return f"{name}:{proxies[0].port}", proxies

    def file(self, content, path=None):
        """Writes a new file, or replaces one in a single step."""
        path, new = path or self.folder / f"{next(self._numbers)}'s file", self.folder / "new"
        new.write_bytes(content if isinstance(content, bytes) else content.encode())
        os.replace(new, path)
        return path

    def login(self, endpoints, pair=None, path=None, ca=None):
        """Writes a login file. The pair is a key and its certificate, by default app's."""
        pki = self.stage.pki
        return self.file(f"endpoints = {_text(endpoints)}\n{''.join(pair or [pki.key, pki.own])}{ca or pki.ca}", path)

    def check(self, cases):
        """Each case has a label, the settings of a client that reads the key k, and the pattern of the result."""
        wrong = []
        for label, settings, pattern in cases:
            with contextlib.closing(self.driver.client({key: _text(it) for key, it in settings.items()})) as client:
                try:
                    client.call("get", "k", expect=pattern)
                except AssertionError as failure:
                    wrong.append(f"{label}: {failure}"[:400])
        assert not wrong, "\n".join(["", *wrong])

    def until(self, what, condition, seconds=PATIENCE):
        return eventually(what, condition, seconds)

    def logged(self, *texts):
        """The lines of this language's log that have all these texts."""
        return [line for line in self.driver.log if all(_text(text) in line for text in texts)]


def _text(value):
    if isinstance(value, (list, tuple)):
        return ",".join(map(_text, value))
    return value.address if isinstance(value, Member) else str(value)
