"""All voters move to new addresses by the steps of membership.md, while every kind of client runs."""

import asyncio
import contextlib
import itertools
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, eventually

sys.path += [str(ROOT / "tests/manual"), str(ROOT / "tests/clients/rules")]  # both have a pages.py
from pages import Page  # noqa: E402
from table.clients import CLIENTS, Driver  # noqa: E402

PAGE, HEADING = Page(ROOT, "service/docs/membership.md"), "Moving to new machines"
NET = f"127.{100 + os.getpid() // 250 % 100}.{os.getpid() % 250}."  # stands for the page's 10.0.0.
OLD, NEW, LEARNERS = ([f"{NET}{number}" for number in numbers] for numbers in ((1, 2, 3), (4, 5, 6), (7, 8)))
FRONT, BACK = f"{NET}100", f"{NET}101"  # where the balancer listens, and from where it connects
RESERVING = ["node", "java"]  # they need no `stay` to remain at their addresses
TTL = 15


class Apart(Driver):
    """Linux may divide the processors by session. These clients stand for machines of their own, like the members."""

    def spawn(self, command, settings):
        return super().spawn(["setsid", *command], settings)


class Balancer:
    """TCP in round robin, without health checks."""

    def __init__(self):
        self.backends, self.turns, loop = OLD, itertools.count(), asyncio.new_event_loop()
        self.server = loop.run_until_complete(asyncio.start_server(self.serve, FRONT, 4701))
        threading.Thread(target=loop.run_forever, daemon=True).start()

    async def serve(self, requests, near):
        async def carry(reader, writer):
            with contextlib.suppress(OSError), contextlib.closing(writer):
                while data := await reader.read(1 << 16):
                    writer.write(data)
        with contextlib.suppress(OSError), contextlib.closing(near):
            backend = self.backends[next(self.turns) % len(self.backends)]
            responses, far = await asyncio.open_connection(backend, 4701, local_addr=(BACK, 0))
            await asyncio.gather(carry(requests, far), carry(responses, near))


class Move(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        self.drivers, self.members = {}, {}
        for kind in CLIENTS:
            (self.folder / kind).mkdir()
            self.drivers[kind] = self.enterContext(contextlib.closing(Apart(kind, self.folder / kind)))
        self.environment = ENVIRONMENT | {"PATH": f"{BIN}:{os.environ['PATH']}", "COORDCTL_LOGIN": "root.pem",
                                          "COORD_ELECTION_MS": "3000"}
        self.shell(f"coordctl init n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3 --host {FRONT}\n"
                   "sed -i '/^members/i learners = n7=10.0.0.7:4702, n8=10.0.0.8:4702' cluster.conf\n"
                   "coordctl init --add n7=10.0.0.7,n8=10.0.0.8")
        for number in 1, 2, 3, 7, 8:
            self.start(f"coordd --config n{number}.conf")
        self.shell("until coordctl health --strict; do sleep 1; done; coordctl put k v")
        self.balancer = Balancer()

    def shell(self, text):
        done = subprocess.run(["bash", "-ec", text.replace("10.0.0.", NET)], cwd=self.folder, env=self.environment,
                              capture_output=True, text=True, timeout=90)
        self.assertEqual(done.returncode, 0, f"{text}: {done.stderr}")
        return done.stdout

    def start(self, command):
        name = command.split()[-1].removesuffix(".conf")
        with open(self.folder / f"{name}.log", "w") as log:
            self.members[name] = member = self.enterContext(subprocess.Popen(
                command.split(), cwd=self.folder, env=self.environment, stderr=log, start_new_session=True))
        self.addCleanup(member.kill)

    def follow(self, step):
        for command in PAGE.commands_of([block for block in PAGE.blocks if block.heading == HEADING][step - 1]):
            self.start(command.text) if command.background else self.shell(command.text)

    def set_addresses(self, user, addresses):
        self.shell(f"sed -i '1c endpoints = {','.join(addresses)}' {user}.pem")

    def connections(self, user):
        listed = self.shell(f"coordctl -o json connections --of-user {user} --limit 1000")
        return {(each["member"], each["host"]) for each in json.loads(listed)["connections"]}

    def test_HoldersAndIdleClients_GoOn_AndThoseAtABalancerOrLearnersRemainThere(self):
        users = {"forgotten": OLD, "updated": OLD, "staying": OLD, "balanced": [FRONT], "near": LEARNERS}
        holds, idle = [], []
        for user, addresses in users.items():
            self.shell(f"coordctl user add {user} --role admin --login {user}.pem")
            self.set_addresses(user, addresses)
            for kind, driver in self.drivers.items():
                stays = user == "staying" or (addresses != OLD and kind not in RESERVING)
                settings = {"LOGIN": str(self.folder / f"{user}.pem"), "ttl": TTL, "STAY": str(stays)}
                holder, *others = (driver.client(settings) for _ in range(1 if kind == "coordctl" else 2))
                for client in holder, *others:
                    self.addCleanup(client.close)
                    client.call("get", "k")
                holds.append(holder.hold("lock", f"{kind}/{user}"))
                idle += [(f"{kind}/{user}", client) for client in others]

        self.follow(1)
        self.follow(2)
        self.balancer.backends = NEW
        for user in "updated", "staying":
            self.set_addresses(user, NEW)
        self.follow(3)
        for name in "n1", "n2", "n3":
            self.members[name].kill()
        self.shell("coordctl --timeout 20s put k v")
        time.sleep(TTL + 2)

        writes = [client.start("put", name, "v") for name, client in idle]
        for hold in holds:
            with self.subTest(hold.title):
                hold.expect_running()
        for write in writes:
            with self.subTest(write.title):
                write.expect()
        # A client may have probed other members.
        eventually("only the balancer connects", lambda: {host for _, host in self.connections("balanced")} == {BACK})
        eventually("only learners serve", lambda: {member for member, _ in self.connections("near")} <= {"n7", "n8"})
        for hold in holds:
            hold.finish()
            hold.expect()


if __name__ == "__main__":
    unittest.main(warnings="ignore")
