"""What only the Python package does with proxies, login files and other clusters. rules/ has what all clients do."""

import contextlib
import pickle
import unittest
from unittest import mock

import python_lines_test
from python_connect_test import Test, coord
from rules.table import PASSWORD, Scene, always, in_turn, page
from rules.table.stage import Stage

LONG, BARE = 600, "Accept: application/octet-stream"


class Staged(Test):
    @classmethod
    def setUpClass(cls):
        cls.stage = Stage(cls.enterClassContext(contextlib.ExitStack()))

    def setUp(self):
        self.scene = self.enterContext(Scene(self.stage, mock.Mock()))
        self.enterContext(mock.patch.multiple("coord._lines", **python_lines_test.HURRIED))

    def test_get_takes_the_bare_value_and_equals_a_list(self):
        client = self.connect(str(proxy := self.scene.proxy()), stay=True)
        for key, value, expiry in [(".", b"", {}), (b"\xff\0", b"\xff\0\r\n", {"lease": client.lease_grant(LONG)}),
                                   ("ü/../", b'{"key": "other", "value": "x"}', {"ttl": LONG})]:
            first = client.put(key, "first").revision
            client.put(key, value, **expiry)
            client.put("later", "")
            for revision in first, None:
                item, [listed] = client.get(key, revision=revision), client.list(key, revision=revision)
                self.assertEqual(item, listed)
                self.assertIn(BARE, proxy.sent("^GET /v1/kv")[-2].text)
            self.assertAlmostEqual(item.remaining, expiry.get("ttl"), delta=60)

    def test_calls_on_the_callers_thread_outlast_a_proxy_and_reveal_nothing(self):
        proxy = self.scene.proxy(self.stage.guarded)
        python_lines_test.get_line(client := self.connect(str(proxy), stay=True, user="app", password=PASSWORD))
        self.assertFalse(any(request.is_early for request in proxy.sent("(?i)authorization|password")))
        proxy.script = in_turn("^PUT", *[lambda _: page(200, {"revision": 9})] * 2)
        written, [stored] = client.put("once", "v"), client.list("once")
        self.assertEqual((written.revision, 1), (stored.mod_revision, stored.version))
        python_lines_test.get_line(client)
        proxy.script = always(BARE, lambda text: text.replace("ETag", "X"))
        self.assertEqual([client.get("once"), client.get("once")], [stored, stored])
        self.assertEqual(len(proxy.sent(BARE)), 1)

    def test_login_file_works_without_files_in_memory(self):
        with mock.patch("coord._pem._HAS_MEMORY_FILES", False), mock.patch("os.memfd_create", None):
            self.connect(self.stage.secured.address, login=self.scene.file(
                self.stage.pki.read("app.key", "app.crt", "ca.crt"))).put("k", "v")

    def test_renewed_login_file_is_read_from_any_directory_and_after_pickling(self):
        path = self.scene.login(self.stage.secured, ca=self.stage.pki.other)
        with contextlib.chdir(path.parent):
            client = self.connect(login=path.name)
        self.assertRaisesRegex(coord.Error, "certificate verify failed", client.get, "k")
        self.scene.login(self.stage.secured, path=path)
        for each in client, self.enterContext(pickle.loads(pickle.dumps(client))):
            self.assertTrue(each.put("k", "v"))


class Verdict(unittest.TestCase):
    """One of three addresses belongs to another cluster."""

    def setUp(self):
        settings = mock.Mock(endpoints=["a:1", "b:1", "c:1"], tls=None, stay=False, endpoints_file="")
        self.pool = coord._pool.Pool(settings, coord._gil.Lag())
        self.pool.cluster, self.directory = "1", coord._directory.Directory(settings, self.pool)
        self.clock = self.enterContext(mock.patch("coord._directory.now", return_value=0))
        self.enterContext(mock.patch("coord._directory.log"))

    def fail_at(self, seconds, address, code, cluster=""):
        """Returns whether the cluster counts as replaced."""
        self.clock.return_value, error = seconds, coord.Error(code, "")
        error._cluster = cluster
        self.directory.failed(self.pool.endpoint(address), error)
        self.directory.weigh(error)
        self.directory.explain(error)
        return self.directory.replaced.is_set()

    def foreign_at(self, seconds):
        return self.fail_at(seconds, "c:1", "wrongCluster", "2")

    def test_old_errors_and_the_clients_own_do_not_restart_the_wait(self):
        self.fail_at(0, "a:1", "noQuorum", "1")
        self.fail_at(0, "b:1", "unreachable")
        self.foreign_at(1)
        self.fail_at(10, "c:1", "unreachable")  # a call has moved on during its dial
        self.fail_at(20, "b:1", "noQuorum", "0")  # it has joined no cluster
        self.assertEqual([self.foreign_at(30), self.foreign_at(31)], [False, True])

    def test_live_member_or_a_short_outage_ends_nothing(self):
        self.fail_at(0, "a:1", "unreachable")
        self.assertFalse(self.foreign_at(0) or self.foreign_at(100))
        for seconds in range(100, 200, 20):
            self.assertFalse(self.fail_at(seconds, "b:1", "deadlineExceeded", "1") or self.foreign_at(seconds))
        self.assertFalse(self.fail_at(300, "c:1", "unreachable"))
        self.assertTrue(self.foreign_at(301))
        self.directory.served(self.pool.endpoint("a:1"))
        self.assertFalse(self.foreign_at(302))


if __name__ == "__main__":
    unittest.main()
