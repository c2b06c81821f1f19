"""Installs the package for Node.js as its page says, and runs the printed examples. It needs npm and its registry."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually, skip, slow, timing
from package_tests import start_for_billing

sys.path.append(str(ROOT / "tests/manual"))
from pages import Page  # noqa: E402

PAGE = Page(ROOT, "client/node/README.md")
FROM_TARBALL, FROM_CLONE = (block.text for block in PAGE.blocks if block.heading == "Install")
JAVASCRIPT = [block for block in PAGE.blocks if block.language == "js"]
[SERVICE_TEST] = (block.text for block in JAVASCRIPT if block.heading == "Test your service")
[REGISTRATION] = (block.text for block in JAVASCRIPT if block.heading == "Register a value that changes")
[BATCHES] = (block.text for block in JAVASCRIPT if block.heading == "Compute in batches")
# These are one program.
EXAMPLES = [block.text for block in JAVASCRIPT if block.text not in (SERVICE_TEST, REGISTRATION, BATCHES)]
PRINTED = ("42 pages\nleading\nnobody leads\nbilling 2027-01\ntrue\n"
           "left the group\n[ '10.0.0.8:443' ]\nnobody owns customer-17\n"
           "true\nput billing/config/mode green\ngreen true\nbusy\nundefined\n")
TSC = "node_modules/.bin/tsc --strict --module nodenext --lib es2025 --types node"
TOOLS = json.loads((ROOT / "client/node/package.json").read_text())["devDependencies"]


@slow
class Installed(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("npm"):
            skip("needs npm")
        cls.dist = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        subprocess.run([ROOT / "service/packaging/npm-package", cls.dist], check=True)

    def setUp(self):
        self.project = Path(tempfile.mkdtemp(dir=self.dist))
        (self.project / "package.json").write_text("{}")
        self.environment = ENVIRONMENT | {"DIST": str(self.dist), "CHECKOUT": str(self.dist / "a clone"),
                                          "npm_config_audit": "false", "npm_config_loglevel": "error",
                                          "npm_config_prefer_offline": "true"}

    def shell(self, script):
        done = subprocess.run(["sh", "-ec", script], cwd=self.project, env=self.environment, text=True,
                              stdout=subprocess.PIPE, timeout=600)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def start_member(self):
        self.environment["COORDCTL_LOGIN"] = str(start_for_billing(self).directory / "billing.pem")

    def run_examples(self):
        self.assertEqual([name for name in os.listdir(self.project / "node_modules") if name[0] != "."], ["coord"])
        program = "".join(EXAMPLES)
        required = re.sub(r"import (.*) from (.*);", r"const \1 = require(\2);", program.replace(" as ", ": "))
        typed = program + '// @ts-expect-error\nexport const wrong = () => client.put("key", 7);\n'
        for name, text in ("a.mjs", program), ("b.cjs", f"(async () => {{\n{required}}})();"), ("c.mts", typed):
            (self.project / name).write_text(text)
        self.shell(f"npm install typescript@{TOOLS['@typescript/native']} @types/node@{TOOLS['@types/node']}\n"
                   f"{TSC} c.mts")
        (self.project / "example.mjs").write_text(EXAMPLES[0])
        self.start_member()
        self.assertEqual(self.shell("node example.mjs"), "42 pages\n")
        for name in "a.mjs", "b.cjs", "c.mjs":
            self.start_member()
            self.assertEqual(self.shell(f"node {name}"), PRINTED)

    def run_service_test(self):
        for suffix in "mjs", "mts":
            (self.project / f"service.test.{suffix}").write_text(SERVICE_TEST)
        self.shell(f"{TSC} --noEmit service.test.mts && rm service.test.mts")
        self.environment["PATH"] = f"{BIN}:{self.environment['PATH']}"
        self.assertRegex(self.shell("node --test"), r"\bpass 1\b")

    def test_from_the_tarball(self):
        self.shell(FROM_TARBALL)
        self.run_examples()
        self.run_service_test()

    def test_registration_changes_its_value_returns_after_a_loss_and_ends_with_its_process(self):
        self.shell(FROM_TARBALL)
        (self.project / "register.mjs").write_text(REGISTRATION)
        self.start_member()
        program = self.enterContext(subprocess.Popen(["node", "register.mjs"], cwd=self.project, env=self.environment))
        self.addCleanup(program.kill)

        def key():
            return json.loads(self.shell(f"{BIN}/coordctl -o json get billing/online/ --prefix") or "{}")

        lease = eventually("its value changes", lambda: (found := key()).get("version", 0) > 1 and found["lease"])
        self.shell(f"{BIN}/coordctl lease revoke {lease}")
        eventually("it has a new lease", lambda: key().get("lease", lease) not in (lease, 0))
        program.kill()
        eventually("the key is gone", lambda: not key())

    def test_batches_of_1024_shards_keep_their_session_and_hand_over_without_waiting_for_their_turns(self):
        self.shell(FROM_TARBALL)
        (self.project / "batches.mjs").write_text(BATCHES)
        (self.project / "index.mjs").write_text("""export const computeBatch = () =>
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);""")
        self.start_member()

        def start_worker():
            program = subprocess.Popen(["node", "batches.mjs"], cwd=self.project, env=self.environment)
            self.addCleanup(self.enterContext(program).kill)

        def read(prefix):
            return self.shell(f"{BIN}/coordctl -o json get {prefix} --prefix").splitlines()

        def grants():
            return set(read("_coord/group/billing/indexers/@owner/"))

        start_worker()
        eventually("the first batch is saved", lambda: read("billing/index/"))
        first = eventually("all shards are granted", lambda: len(found := grants()) == 1024 and found)
        time.sleep(25)  # two and a half TTLs, in which a round of 205 s has only begun
        self.assertEqual(grants(), first)
        self.assertGreater(len(read("billing/index/")), 40)
        start_worker()
        eventually("half of the shards have moved", lambda: len(grants() - first) == 512)

    def test_from_a_clone(self):
        clone = Path(self.environment["CHECKOUT"])
        shutil.copytree(ROOT / "client/node", clone / "client/node",
                        ignore=shutil.ignore_patterns("node_modules", "dist"))
        self.shell(FROM_CLONE)
        shutil.rmtree(clone)
        self.run_examples()

    @timing
    def test_it_is_as_fast_as_etcd3(self):
        self.shell(FROM_TARBALL + "npm install --ignore-scripts etcd3@1.1.2")
        shutil.copy(ROOT / "tests/clients/node/rate.js", self.project)
        self.environment["COORDCTL_ENDPOINTS"] = self.enterContext(Cluster(1, STEADY)).endpoints
        print(self.shell("node rate.js"))


if __name__ == "__main__":
    unittest.main()
