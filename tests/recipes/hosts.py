"""A host that runs a recipe. It reaches Coord and PostgreSQL through proxies, which can stop it at a given step."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness import BIN, ROOT, Member, eventually
from patroni_pair import POSTGRES
from proxy import Proxy

FAULTS = ("killed", "paused", "cut off")


class Gate(Proxy):
    """Waits for each of `marks` in turn, in requests and responses, and holds the message with the last one.
    Once `opened`, it delivers that message even if the sender has died, as a network may."""

    def __init__(self, server: Member | int) -> None:
        self.marks: list[bytes] = []
        self.reached, self.opened = threading.Event(), threading.Event()
        self.drained = threading.Event()  # the server has closed the connection of that message
        self._held: threading.Event | None = None
        super().__init__(server)

    def forward(self, source: socket.socket, target: socket.socket, doomed: threading.Event, requests: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if self.marks and self.marks[0] in data:
                    del self.marks[0]
                    if not self.marks:
                        self._held = doomed  # both directions share this object
                        self.reached.set()
                        self.opened.wait()
                if not self.silent:
                    with contextlib.suppress(OSError):
                        target.sendall(data)
        with contextlib.suppress(OSError):
            if not self.silent:
                target.shutdown(socket.SHUT_WR)
        if self._held is doomed and not requests:
            self.drained.set()

    def close(self) -> None:
        self.opened.set()
        super().close()


class Host:
    def __init__(self, name: str, directory: Path, member: Member, database_port: int) -> None:
        self.name, self.directory = name, directory
        self.to_coord, self.to_database = Gate(member), Gate(database_port)
        self.log_file = directory / f"{name}.log"

    def start(self, command: str, schema: str, variables: Mapping[str, str], marks: Sequence[bytes]) -> None:
        self.to_database.marks = list(marks)
        address = self.to_database.address
        environment = {
            **variables, "PATH": f"{BIN}:{POSTGRES}:/usr/bin:/bin", "HOME": str(self.directory),
            "PYTHONPATH": str(ROOT / "client/python"), "PYTHONDONTWRITEBYTECODE": "1",
            "COORDCTL_ENDPOINTS": self.to_coord.address,
            "PGHOST": "127.0.0.1", "PGPORT": address.split(":")[1], "PGUSER": "postgres", "PGAPPNAME": self.name,
            "PGOPTIONS": f"-c search_path={schema}",
            "JDBC_URL": f"jdbc:postgresql://{address}/?user=postgres&currentSchema={schema}"
                        f"&ApplicationName={self.name}"}
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(["sh", "-c", command], cwd=self.directory, env=environment, bufsize=0,
                                            stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)

    def output(self) -> str:
        return self.log_file.read_text(errors="replace")

    def ended(self) -> os.waitid_result | None:
        """The command stays a zombie until close(), so that no other session can get its id."""
        return os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)

    def exit_code(self) -> int:
        """Waits for the command."""
        return eventually(f"{self.name} exits", self.ended, 90).si_status

    def suffer(self, fault: str) -> None:
        assert fault in FAULTS
        if fault == "cut off":
            self.to_coord.silent = True
        else:
            self._signal_all(signal.SIGSTOP)  # also before a kill, so that no process reacts to another's death
        if fault == "killed":
            self._signal_all(signal.SIGKILL)

    def recover(self) -> None:
        if self.to_coord.silent:
            self.to_coord.drop_connections()
            self.to_coord.silent = False
        self.to_database.opened.set()
        self.to_coord.opened.set()
        self._signal_all(signal.SIGCONT)

    def close(self) -> None:
        self.suffer("killed")
        self.process.communicate()
        self.to_coord.close()
        self.to_database.close()

    def _signal_all(self, number: int) -> None:
        """Signals the session that start() has created, because coordctl makes several process groups."""
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(ProcessLookupError):
                if os.getsid(pid) == self.process.pid:
                    os.kill(pid, number)
