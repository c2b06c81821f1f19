"""The clients as a row sees them, and the processes of their drivers."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import threading
import time
from pathlib import Path

import java_package
import node_package
from harness import BIN, ENVIRONMENT, ROOT, skip

HERE = Path(__file__).with_name("drivers")
HTTP = ["python", "asyncio", "node", "java", "go"]
LIBRARIES = [*HTTP, "libcoord"]
CLIENTS = [*LIBRARIES, "coordctl"]
PATIENCE = 40  # seconds, for what takes a moment on an idle machine
_PIECE = 12
_secret_pieces, _numbers = set(), map(str, itertools.count())


def _pieces(text):
    return {text[at:at + _PIECE] for at in range(len(text) - _PIECE + 1)}


def secret(text):
    """From now on, no error and no log may show 12 characters of it in a row. The frame of a PEM block is public."""
    _secret_pieces.update(*map(_pieces, re.split("-----[A-Z ]+-----|\n", text)))
    return text


def shows_a_secret(text):
    return not _secret_pieces.isdisjoint(_pieces(text))


class Call:
    def __init__(self, title):
        self.title, self.number, self.events, self.finish = title, next(_numbers), [], None
        self.changed_at, self._changed = None, threading.Condition()

    def add(self, event, text):
        with self._changed:
            self.changed_at = time.monotonic()
            self.events.append((event, text.strip()))
            self._changed.notify_all()

    def wait(self, condition, seconds):
        with self._changed:
            self._changed.wait_for(lambda: condition() or self.texts("ended"), seconds)

    def texts(self, event):
        return [text for name, text in self.events if name == event]

    def wait_for(self, event, count=1, seconds=PATIENCE):
        """Returns the text of that event."""
        self.wait(lambda: len(self.texts(event)) >= count, seconds)
        assert len(self.texts(event)) >= count, f"{self.title} has no '{event}': {self.events}"
        return self.texts(event)[count - 1]

    def expect(self, pattern="^ok", seconds=PATIENCE):
        """Waits for the end, and returns the text after the first word."""
        result = self.wait_for("ended", seconds=seconds)
        assert not shows_a_secret(" ".join(text for _, text in self.events)), f"{self.title} shows a secret: {result}"
        assert re.search(pattern, result), f"{self.title}: wanted /{pattern}/, got: {result}"
        return result.partition(" ")[2]

    def expect_running(self):
        assert not self.texts("ended") and not self.texts("lost"), f"{self.title} was disturbed: {self.events}"


class Client:
    """If its settings were refused, each call ends with that error."""

    def __init__(self, driver, process, settings):
        self.driver, self.process, self.name = driver, process, next(_numbers)
        self.creation = process.send("new", self.name, *(f"{key}={value}" for key, value in settings.items()))

    def start(self, verb, *arguments):
        if self.creation.wait_for("ended") != "ok":
            return self.creation
        return self.process.send(verb, self.name, *arguments)

    def call(self, verb, *arguments, expect="^ok"):
        """A work is finished at once."""
        (call := self.start(verb, *arguments)).finish()
        return call.expect(expect)

    def hold(self, verb, name):
        (call := self.start(verb, name)).wait_for("granted")
        return call

    def close(self):
        """It does not wait out a client's attempts to reach an address that is down."""
        if self.process is not self.driver.shared:
            return self.process.close()
        self.start("close").wait(bool, 1)


class Coordctl(Client):
    """A process for each call."""

    WORK = ["--", "sh", "-c", "echo granted $COORD_LOCK_TOKEN$COORD_ELECTION_TOKEN; read -r _; true"]

    def __init__(self, driver, settings):
        self.driver, self.settings, self.processes, self.ttl = driver, settings, [], f"--ttl={settings.pop('ttl')}s"

    def start(self, verb, name, *rest):
        flags = [f"--{key.replace('_', '-')}={value}" for key, value in self.settings.items() if key.islower()]
        words = {"lock": ["lock", name, self.ttl, *self.WORK], "campaign": ["elect", name, "v", self.ttl, *self.WORK]}
        process = self.driver.spawn([BIN / "coordctl", "-o", "json", *flags, *words.get(verb, [verb, name, *rest])],
                                    self.settings)
        self.processes.append(process)
        call = Call(f"{verb} {name}")
        call.finish = process.stdin.close

        def read():
            last = {}
            for line in process.stdout:
                call.add(*line.split(" ") if line.startswith("granted ") else ("trace", line))
                last = json.loads(line) if line.startswith("{") else last
            failure = " ".join(last.get(field, "") for field in ("error", "outcome", "message"))
            failure = re.sub("^usage", "invalidArgument", failure)
            result = last.get("value", last.get("revision", ""))
            call.add("ended", failure if process.wait() and "error" in last else
                     f"exit code {process.returncode}" if process.returncode else f"ok {result}")
        threading.Thread(target=read, daemon=True).start()
        return call

    def close(self):
        for process in self.processes:
            process.terminate()
            process.stdin.close()


class Process:
    def __init__(self, driver, settings):
        self.popen, self.log, self.calls = driver.spawn(driver.command, settings), driver.log, {}
        self.writing = threading.Lock()
        threading.Thread(target=self.read, daemon=True).start()

    def send(self, verb, *arguments):
        call = Call(verb if verb == "new" else " ".join([verb, *map(str, arguments[1:2])]))
        self.calls[call.number], call.finish = call, lambda: call.texts("ended") or self.write(call.number, "finish")
        self.write(call.number, verb, *(str(each).encode().hex() for each in arguments))
        return call

    def write(self, *words):
        with self.writing:
            print(*words, file=self.popen.stdin, flush=True)

    def read(self):
        for line in self.popen.stdout:
            if (found := re.match(r"(\d+) ([a-z]+) ?(.*)", line)) and found[1] in self.calls:
                self.calls[found[1]].add(found[2], found[3])
            else:
                self.log.append(line)
        for call in list(self.calls.values()):
            call.add("ended", f"the driver has exited: {''.join(self.log[-20:])}")

    def close(self):
        self.popen.kill()
        self.popen.wait()


class Driver:
    """One language. All its clients share a process, except in C++. `log` has their logs' lines."""

    def __init__(self, kind, folder):
        self.kind, self.folder, self.log = kind, folder, []
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        self.command = self._install()
        self.shared = Process(self, {}) if kind in HTTP else None

    def client(self, settings, own_process=False):
        """A process of its own gets the variables as its environment, and the locale C."""
        settings = {"ttl": 120, "TIMEOUT": "20s"} | settings
        if self.kind == "coordctl":
            return Coordctl(self, settings)
        if own_process and self.kind == "java":
            return Client(self, Process(self, settings), {"ttl": settings["ttl"]})
        return Client(self, self.shared or Process(self, settings), settings)

    def spawn(self, command, settings):
        variables = {f"COORDCTL_{key}": str(value) for key, value in settings.items() if key.isupper()}
        return subprocess.Popen(command, cwd=self.folder, env=ENVIRONMENT | variables | {"LC_ALL": "C"},
                                encoding="utf-8", errors="replace", stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT)

    def close(self):
        with contextlib.suppress(AttributeError):
            self.shared.close()

    def _install(self):
        folder, source = self.folder, Path(os.environ.get("COORD_CLIENTS_FROM", ROOT))
        if missing := {"go": lambda: not shutil.which("go") and "Go", "node": node_package.missing,
                       "java": java_package.missing}.get(self.kind, bool)():
            skip(f"needs {missing}")
        if self.kind == "go":
            module = (source / "client/go/go.mod").read_text().split()[1]
            shutil.copy(HERE / "driver.go", folder)
            (folder / "go.mod").write_text(
                f'module driver\ngo 1.19\nrequire {module} v0.0.0\nreplace {module} => "{source}/client/go"\n')
            subprocess.run(["go", "build", "-buildvcs=false"], cwd=folder, check=True, env=os.environ | {
                "GO111MODULE": "on", "GOPROXY": "off", "GOWORK": "off", "CGO_ENABLED": "0"})
            return [folder / "driver"]
        if self.kind == "node":
            node_package.install(folder, source)
            return ["node", shutil.copy(HERE / "driver.js", folder)]
        if self.kind == "java":
            return [*java_package.install(folder, [HERE / "Driver.java"], source), "-Djdk.net.hosts.file=hosts",
                    "-Dsun.net.inetaddr.ttl=1", "Driver"]
        if self.kind in HTTP:
            return ["env", f"PYTHONPATH={source}/client/python", "/usr/bin/python3", "-B", HERE / "driver.py",
                    self.kind]
        return [BIN / "rules-driver"]
