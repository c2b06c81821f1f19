"""A client that has filled one of a member's pools gives way to the others."""

import contextlib
import http.client
import json
import unittest

from harness import STEADY, Cluster, eventually

LIMIT = 24


class Pools(unittest.TestCase):
    def start(self, *flags):
        self.cluster = self.enterContext(Cluster(1, [*STEADY, *flags]))
        self.member = self.cluster.members[0]

    def connect(self, host=1):
        connection = http.client.HTTPConnection(self.member.address, timeout=30, source_address=(f"127.0.0.{host}", 0))
        return self.enterContext(contextlib.closing(connection))

    def put(self, connection, headers):
        """The status, or None if the member has closed the connection."""
        try:
            connection.request("PUT", "/v1/kv/k", b"v", headers)
            response = connection.getresponse()
            response.read()
            return response.status
        except ConnectionError:
            return None

    def check_connections(self, quiet, leaky, host_of):
        first, leaked = self.connect(), []
        self.assertEqual(self.put(first, quiet), 200)

        def leak():
            connection = self.connect(host_of(len(leaked)))
            if self.put(connection, leaky) == 200:
                leaked.append(connection)
            return len(leaked) == LIMIT - 1
        eventually("the pool is full", leak)
        self.assertEqual(self.put(self.connect(host_of(LIMIT)), leaky), 429)
        second = self.connect()
        self.assertEqual(self.put(second, quiet), 200)
        self.assertEqual(self.put(self.connect(host_of(LIMIT)), leaky), 429)
        self.assertEqual([self.put(each, leaky) for each in leaked], [200] * (LIMIT - 2) + [None])
        self.assertEqual([self.put(each, quiet) for each in (first, second)], [200, 200])

    def test_Connections_OfOneUserAtManyHosts_GiveWay(self):
        self.start(f"--max-connections={LIMIT}")
        password = self.cluster.directory / "password"
        password.touch(0o600)
        password.write_text("only for this test")
        for user in "quiet", "leaky":
            self.cluster.coordctl("user", "add", user, "--role", "admin", "--new-password-file", str(password))
        self.cluster.coordctl("auth", "enable")

        def login(user):
            token = self.cluster.coordctl("--user", user, "--password-file", str(password), "login").stdout.strip()
            return {"Authorization": f"Bearer {token}"}
        self.check_connections(login("quiet"), login("leaky"), lambda number: 2 + number)
        self.cluster.coordctl("--user", "quiet", "--password-file", str(password), "lock", "l", "--", "true")

    def test_Connections_OfOneHost_GiveWay(self):
        self.start(f"--max-connections={LIMIT}")
        self.check_connections({}, {}, lambda _: 2)

    def test_Connections_OfOneProgram_GiveWay(self):
        self.start(f"--max-connections={LIMIT}")
        self.check_connections({"User-Agent": "quiet"}, {"User-Agent": "leaky"}, lambda _: 1)

    def test_Connections_ThatRenewALease_Stay(self):
        self.start(f"--max-connections={LIMIT}")
        holders = [self.connect(2) for _ in range(LIMIT // 2)]
        for holder in holders:
            holder.request("POST", "/v1/leases?ttl=1h")
            holder.request("POST", f"/v1/leases/{json.load(holder.getresponse())['id']}/renew")
            holder.getresponse().read()
        self.assertIn(429, [self.put(self.connect(3 + number), {}) for number in range(LIMIT)])
        self.assertEqual({self.put(each, {}) for each in holders}, {200})

    def test_Watches_OfOneHost_GiveWay(self):
        self.start(f"--max-watches={LIMIT}")
        leaked = [self.member.stream(self.connect(2), "/v1/kv/k") for _ in range(LIMIT + 1)]
        self.assertEqual([each.status for each in leaked], [200] * LIMIT + [429])
        self.assertEqual(self.member.stream(self.connect(), "/v1/kv/k").status, 200)
        self.assertIn(b"max-watches", leaked[LIMIT - 1].read())


if __name__ == "__main__":
    unittest.main()
