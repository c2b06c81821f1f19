"""What keys.md promises: undoing a large delete, resuming a watch, the memory of `import`, and `increment`."""

import contextlib
import json
import re
import sqlite3
import subprocess
import sys
import unittest

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually

PAGE = ROOT / "client/docs/keys.md"


class Keys(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))

    def shell(self, script, stdin=""):
        variables = {**ENVIRONMENT, "PATH": f"{BIN}:{ENVIRONMENT['PATH']}", "COORDCTL_TIMEOUT": "60s",
                     "COORDCTL_ENDPOINTS": self.cluster.endpoints}
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], input=stdin, capture_output=True, text=True,
                              cwd=self.cluster.directory, env=variables, timeout=300)
        self.assertEqual(done.returncode, 0, f"{script}\n{done.stderr}")
        return done.stdout

    def state(self, key):
        """The value, the lease, and the hours that are left of the TTL."""
        item = json.loads(self.shell(f"coordctl -o json get {key}"))
        return item["value"], int(item["lease"]), round(item.get("remaining_ms", 0) / 3_600_000)

    def test_the_page_undoes_a_delete_of_several_revisions(self):
        menu = {f"menu/{number}": str(number) for number in range(25_000)}
        self.shell("coordctl import", "".join(json.dumps({"key": k, "value": v}) + "\n" for k, v in menu.items()))
        self.shell("coordctl put menu/today fish --ttl 1h")
        section = PAGE.read_text().partition("## Undo a mistake\n")[2].partition("\n## ")[0]
        printed = self.shell("".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL)))
        put, deleted, _ = map(int, re.findall(r"revision (\d+)", printed))
        self.assertGreater(deleted, put + 1, "the delete must take several revisions")
        restored = dict(line.split("\t") for line in self.shell("coordctl get menu/ --prefix").splitlines())
        self.assertEqual(len(restored), 25_001)
        self.assertTrue(restored == {**menu, "menu/soup": "tomato"})

    def test_import_takes_memory_in_proportion(self):
        item = '{"key":"YS8x","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}'
        size = 16 << 20
        for text, answer in [("[" * size, "levels deep"), ('{"header":[' + "0," * (size // 2), "too many fields"),
                             ('{"kvs":[' + ",".join([item] * (size // len(item))) + "]}", "would import")]:
            (self.cluster.directory / "input").write_text(text)
            limited = f"ulimit -d {8 * size >> 10}; coordctl import input --dry-run 2>&1 || true"
            self.assertIn(answer, self.shell(limited))

    def test_increment_creates_a_permanent_key_and_keeps_a_ttl(self):
        self.assertEqual(self.shell("coordctl increment new --by 5; coordctl increment new"), "5\n6\n")
        self.assertEqual(self.state("new"), ("6", 0, 0))
        # A rate limit's counter, and a refund to it.
        self.shell("coordctl increment rate/ada --by 20 --ttl 2h; coordctl increment rate/ada --by -1")
        self.assertEqual(self.state("rate/ada"), ("19", 0, 2))
        self.shell(r"coordctl txn <<< $'then\nincrement rate/ada'")
        self.assertEqual(self.state("rate/ada"), ("20", 0, 2))
        self.shell("coordctl put rate/bob 1 --ttl 8s; coordctl increment rate/bob")
        eventually("the counter expires", lambda: self.shell("coordctl get rate/bob --count") == "0\n")

    def test_increment_keeps_the_lease_of_another_user(self):
        self.shell("""echo secret > password
            coordctl role add counters; coordctl role allow counters read,write count/
            coordctl user add root --role admin --password-stdin < password
            for name in ann bob; do coordctl user add $name --role counters --password-stdin < password; done
            coordctl auth enable""")
        ann, bob = (f"coordctl --user {name} --password-file password" for name in ("ann", "bob"))
        lease = int(self.shell(f"{ann} lease grant 1h"))
        self.shell(f"{ann} put count/a 1 --lease {lease}; if {bob} put count/b 1 --lease {lease}; then exit 1; fi")
        self.assertEqual(self.shell(f"{bob} increment count/a"), "2\n")
        self.shell(f"{ann} lease revoke {lease}")
        self.assertEqual(self.shell(f"{bob} get count/ --prefix"), "")

    def test_put_and_cas_make_a_key_permanent(self):
        lease = self.shell("coordctl lease grant 1h").strip()
        for write in "put n 2", "cas n --expect 1 --set 2":
            for expiry in "--ttl 1h", f"--lease {lease}":
                self.shell(f"coordctl put n 1 {expiry}; coordctl {write}")
                self.assertEqual(self.state("n"), ("2", 0, 0), write)


class Mirror(unittest.TestCase):
    """The page's program that resumes a watch."""

    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))
        self.coordctl, self.directory = self.cluster.coordctl, self.cluster.directory
        [self.program] = re.findall(r"```python\n(# mirror.py\n.*?)```", PAGE.read_text(), re.DOTALL)
        self.log = self.directory / "mirror.log"
        for key in "ab":
            self.coordctl("put", f"config/{key}", "1")
        with self.running():
            self.expect(a="1", b="1")

    @contextlib.contextmanager
    def running(self):
        variables = {**ENVIRONMENT, "PYTHONPATH": str(ROOT / "client/python"),
                     "COORDCTL_ENDPOINTS": self.cluster.endpoints}
        with self.log.open("w") as log, subprocess.Popen([sys.executable, "-Bc", self.program], cwd=self.directory,
                                                         env=variables, stderr=log) as process:
            try:
                yield process
            finally:
                process.kill()

    def sql(self, statement):
        with contextlib.closing(sqlite3.connect(self.directory / "mirror.db", isolation_level=None)) as db:
            return db.execute(statement).fetchall()

    def copy(self):
        if not self.sql("SELECT 1 FROM sqlite_master WHERE name = 'config'"):
            return None
        return {key.removeprefix("config/"): value.decode() for key, value in self.sql("SELECT * FROM config")}

    def expect(self, **keys):
        eventually(f"the copy is {keys}", lambda: self.copy() == keys)

    def test_it_resumes_within_a_transaction_without_listing(self):
        self.sql("INSERT INTO config VALUES ('witness', CAST('kept' AS BLOB))")  # a reload would remove it
        self.sql("CREATE TRIGGER crash BEFORE INSERT ON config WHEN NEW.key = 'config/d' "
                 "BEGIN SELECT RAISE(ABORT, 'crash'); END")
        self.coordctl("del", "config/a")
        self.coordctl("txn", stdin="then\nput config/c 2\nput config/d 2\n")
        with self.running() as process:
            process.wait(30)
        self.assertEqual(self.copy(), {"witness": "kept", "b": "1", "c": "2"})
        self.sql("DROP TRIGGER crash")
        with self.running():
            self.expect(witness="kept", b="1", c="2", d="2")

    def test_it_reloads_after_a_compaction(self):
        self.coordctl("del", "config/a")
        self.coordctl("compact", self.coordctl("put", "config/b", "2").stdout.split()[1])
        with self.running():
            self.expect(b="2")
            self.coordctl("put", "config/c", "3")
            self.expect(b="2", c="3")

    def test_it_ends_at_a_restore_and_then_reloads(self):
        [member], backup = self.cluster.members, str(self.directory / "backup")
        self.coordctl("snapshot", "save", backup)
        for attempt in "1", "2":  # the second time, the saved revision is one of a restored cluster
            with self.running() as process:
                self.expect(a="1", b="1")
                self.coordctl("put", "config/lost", "2")
                self.expect(a="1", b="1", lost="2")
                member.kill()
                member.data = self.directory / f"restored{attempt}"
                self.coordctl("snapshot", "restore", backup, "--data-dir", str(member.data), "--name", member.name,
                              "--initial-cluster", self.cluster.member_list, "--attempt", attempt)
                self.cluster.start()
                process.wait(60)
            self.assertIn("wrongCluster", self.log.read_text())
        with self.running():
            self.expect(a="1", b="1")

    def test_a_new_cluster_needs_the_saved_revision_deleted(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))
        for key in "xyz":  # z gets the first revision above the saved one
            self.cluster.coordctl("put", f"config/{key}", "2")
        with self.running():
            self.expect(a="1", b="1", z="2")
        self.sql("UPDATE position SET revision = NULL")
        with self.running():
            self.expect(x="2", y="2", z="2")


if __name__ == "__main__":
    unittest.main()
