"""Python clients that stay at two learners: where their requests go, and what a fault costs them."""

import asyncio
import contextlib
import multiprocessing
import os
import random
import signal
import socket
import unittest
from collections import Counter
from unittest import mock

from harness import STEADY, Cluster, Member, eventually, slow, timing
from proxy import Proxy
from python_connect_test import coord

LONG_KEY = "k" * 1000  # a read of it stands out among the bytes that a proxy carries


@slow
class Stay(unittest.TestCase):
    def setUp(self):
        """One voter and two learners, each of which advertises its proxy."""
        self.cluster = cluster = Cluster(1, STEADY)
        self.voter, self.learners = cluster.members[0], [Member(name, cluster.directory) for name in ("l1", "l2")]
        self.far, *self.near = map(self.advertise_proxy, [self.voter, *self.learners])
        self.enterContext(cluster)
        for learner in self.learners:
            learner.flags += [*STEADY, "--join", self.voter.address]
            learner.start()
            self.addCleanup(learner.kill)
            eventually("it listens", lambda: learner.request("GET", "/readyz"))
            cluster.coordctl("member", "add", learner.name, "--peer", learner.peer_address, "--learner")
            learner.served("GET", "/v1/locks")
        cluster.members += self.learners
        cluster.await_discoverable()
        self.endpoints = [proxy.address for proxy in self.near]

    def advertise_proxy(self, member):
        proxy = self.enterContext(contextlib.closing(Proxy(member)))
        member.flags += ["--advertise-client", proxy.address]
        return proxy

    def connect(self, endpoints=None):
        return self.enterContext(coord.Client(endpoints or self.endpoints, timeout=30, stay=True))

    def carrier(self, action):
        before = {proxy: proxy.carried for proxy in [self.far, *self.near]}
        action()
        return eventually("a proxy has counted the read", lambda: next(
            (proxy for proxy in before if proxy.carried - before[proxy] > len(LONG_KEY)), None))

    def server_of(self, client):
        return self.carrier(lambda: client.get(LONG_KEY, consistency="local"))

    def hurry_reviews(self):
        self.enterContext(mock.patch.multiple("coord._directory", _REVIEW_INTERVAL=1, _REVIEW_AFTER_LOSS=(0, 1)))

    def test_clients_with_one_seed_spread_whatever_the_roles(self):
        counts = Counter()
        for _ in range(60):
            random.seed(1)
            with self.connect([self.far.address, *self.endpoints]) as client:
                counts[self.server_of(client)] += 1
        self.assertGreater(min(counts[proxy] for proxy in [self.far, *self.near]), 3)

    def test_forked_children_spread(self):
        client = self.connect()
        client.get("k")

        def read_in_child():
            (child := multiprocessing.get_context("fork").Process(target=client.get, args=[LONG_KEY])).start()
            child.join()
        self.assertEqual({self.carrier(read_in_child) for _ in range(24)}, set(self.near))

    def test_clients_spread_over_the_addresses_of_a_name(self):
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", proxy.listener.getsockname()) for proxy in self.near]
        servers = set()
        for _ in range(24):
            with mock.patch("socket.getaddrinfo", return_value=found), self.connect("localhost") as client:
                servers.add(self.server_of(client))
        self.assertEqual(servers, set(self.near))

    def test_variable_keeps_an_async_client_from_other_members_unless_overridden(self):
        async def read_without_learners(**options):
            async with coord.AsyncClient(self.endpoints, timeout=5, **options) as client:
                for accepts in True, False:
                    for proxy in self.near:
                        proxy.accepts = accepts
                        proxy.drop_connections()
                    await client.get("k")
        with mock.patch.dict(os.environ, COORDCTL_STAY="Yes\r\n"):
            self.assertRaises(coord.Error, asyncio.run, read_without_learners())
            asyncio.run(read_without_learners(stay=False))

    def test_local_reader_leaves_a_home_that_knows_no_leader(self):
        self.hurry_reviews()
        home, check = self.server_of(client := self.connect()), coord._pool.Endpoint._check

        def hide_leader(endpoint, view):
            if endpoint.address == home.address:
                view["leader"] = None
            return check(endpoint, view)
        with mock.patch("coord._pool.Endpoint._check", hide_leader):
            eventually("it has left", lambda: self.server_of(client) is not home)

    @timing
    def test_holder_outlasts_each_fault_of_its_home_and_returns(self):
        self.hurry_reviews()
        client, far_dials = self.connect(), self.far.dials
        with client.lock("l", ttl=4) as lock:
            home = self.server_of(client)
            member = self.learners[self.near.index(home)]
            for fail, heal in [(member.kill, member.start), (member.stop, member.start),
                               (lambda: member.signal(signal.SIGSTOP), lambda: member.signal(signal.SIGCONT))]:
                fail()
                self.assertFalse(lock.lost.wait(4))
                heal()
                eventually("it has returned", lambda: self.server_of(client) is home)
        self.assertEqual(self.far.dials, far_dials)


@slow
class Reviews(unittest.TestCase):
    def test_missing_second_is_sought_well_within_the_wait_of_a_rolling_restart(self):
        clock, pauses = [0.0], []

        async def sleep(seconds):
            clock[0] += seconds

        async def review():
            pauses.append(clock[0])
            clock[0] = 0.0
            if len(pauses) == 100:
                raise EOFError
        pool = mock.Mock(**{"lag.of_dial": 0})
        directory = coord._directory.Directory(mock.Mock(endpoints=["a:1", "b:1"], stay=True), pool)
        with (mock.patch.multiple(directory, _review=review, _has_second=lambda: False),
              mock.patch("coord._directory.now", lambda: clock[0]), mock.patch("asyncio.sleep", sleep)):
            self.assertRaises(EOFError, asyncio.run, directory.review_periodically())
        self.assertLess(max(pauses), 20)


if __name__ == "__main__":
    unittest.main()
