"""A cluster with access control and without TLS, whose tenants have the rights that the manual gives."""

import re
import shlex

import raw_client as zk
from harness import ROOT, STEADY, free_port


class Secured(zk.Coord):
    """The password of each user is NAME-password. `ports` has each member's listen-zookeeper."""

    def __init__(self, size: int = 1, *flags: str) -> None:
        super().__init__(size, [*STEADY, *flags])
        self.ports = {member: f"127.0.0.1:{free_port()}" for member in self.members}
        for member, address in self.ports.items():
            member.flags += ["--listen-zookeeper", address]

    def enable(self) -> None:
        self.add_user("root", "admin")
        password = self.directory / "password"
        password.touch(0o600)
        password.write_text("root-password")
        self.ctl_flags = ["--user", "root", "--password-file", str(password)]
        self.coordctl("auth", "enable")

    def add_user(self, name: str, role: str) -> None:
        self.coordctl("user", "add", name, "--role", role, "--password-stdin", stdin=f"{name}-password")

    def add_tenant(self, name: str, top: str) -> None:
        """Runs the manual's commands, with this name and top node."""
        commands = re.findall(r"(?m)^coordctl (role \w+ billing\b.*)", (ROOT / "service/docs/zookeeper.md").read_text())
        assert len(commands) == 3, commands
        for command in commands:
            words = shlex.split(command.replace("/billing", top), comments=True)
            self.coordctl(*words[:2], name, *words[3:])
        self.add_user(name, name)


def login(user: str) -> zk.Request:
    return zk.auth(f"{user}:{user}-password")


def errors(client: zk.Client, *requests: zk.Request) -> list[object]:
    """The code of each reply, and for a multi that failed those of its operations."""
    return [[each.value for each in reply.value] if request.opcode == 14 and reply.value[0].opcode == -1
            else reply.error for request, reply in zip(requests, client.pipeline(requests))]
