"""The folder in which an operator runs `coordctl init`, and the members that start from its files."""

import random
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, STEADY, eventually


class OperatorFolder(unittest.TestCase):
    def setUp(self):
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        self.folder = self.top / "operator"
        self.folder.mkdir()
        self.variables = {"PATH": f"{BIN}:{ENVIRONMENT['PATH']}", "COORDCTL_TIMEOUT": "30s"}
        # Addresses of this test's own, because a member of init takes two adjacent ports.
        self.net = "127.{}.{}".format(*random.SystemRandom().sample(range(2, 255), 2))

    def shell(self, script):
        return subprocess.run(["bash", "-ec", script], cwd=self.folder, env=ENVIRONMENT | self.variables,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)

    def out(self, script):
        done = self.shell(script)
        self.assertEqual(done.returncode, 0, f"{script}: {done.stderr}")
        return done.stdout.strip()

    def files(self):
        return {path.name: path.read_bytes() for path in self.folder.iterdir() if path.is_file()}

    def refused(self, script, words):
        """The script must fail with these words, and change no file."""
        before = self.files()
        done = self.shell(script)
        self.assertNotEqual(done.returncode, 0, script)
        self.assertIn(words, done.stderr, script)
        self.assertEqual(self.files(), before, script)

    def copy_files(self, name):
        machine = self.top / name
        machine.mkdir(exist_ok=True)
        for file in "cluster.conf", f"{name}.conf", f"{name}.pem":
            shutil.copy(self.folder / file, machine / "incoming")
            (machine / "incoming").rename(machine / file)
        return machine

    def start(self, name, *flags):
        """Starts the member in a folder that has only its three files."""
        machine = self.copy_files(name)
        with (machine / "log").open("ab") as log:
            member = subprocess.Popen([BIN / "coordd", "--config", f"{name}.conf", "--busy-poll-us=0", *STEADY, *flags],
                                      cwd=machine, env=ENVIRONMENT, stdout=log, stderr=log)
        self.addCleanup(member.wait)
        self.addCleanup(member.kill)

    def await_success(self, script):
        eventually(script, lambda: self.shell(f"export COORDCTL_TIMEOUT=3s; {script}").returncode == 0, 60)

    def found(self, size=1):
        self.out("coordctl init " + ",".join(f"n{n}={self.net}.{n}" for n in range(1, size + 1)))
        for number in range(1, size + 1):
            self.start(f"n{number}")
        self.variables["COORDCTL_LOGIN"] = "root.pem"
        self.await_success("coordctl user list")
