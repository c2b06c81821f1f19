"""In every protocol, a quiet user is served despite another user's backlog, connections or large writes."""

import asyncio
import base64
import contextlib
import itertools
import json
import math
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually, skip
from proxy import Proxy

sys.path += [str(ROOT / "jepsen"), str(ROOT / "tests/zookeeper"), str(ROOT / "tests/clients")]
import raw_client as zk  # noqa: E402
from contract import clients  # noqa: E402
from contract.holders import hold  # noqa: E402
from load import native  # noqa: E402
from load.busy import WIRES, fill  # noqa: E402
from load.etcd import proto, rpc  # noqa: E402
from load.plan import draw  # noqa: E402
from load.wire import PASSWORD, Refused, Tenant  # noqa: E402

HOST = "127.0.0.1"
PROMPT_S = 3  # a call that waits for its deadline takes 5 s
TTL_S = 60  # a ZooKeeper session has 10 s


class Case(unittest.IsolatedAsyncioTestCase):
    def start(self, size, *flags, environment=lambda member: {}):
        """n1 leads, and each other member has a proxy in `links` for its incoming traffic."""
        asyncio.get_running_loop().slow_callback_duration = math.inf  # the harness blocks
        asyncio.get_running_loop().set_debug(False)  # which would slow the load down
        self.cluster = Cluster(size, [*STEADY, *flags])
        self.leader, *followers = self.cluster.members
        self.links = [self.enterContext(contextlib.closing(Proxy(each, peers=True))) for each in followers]
        for member, (follower, link) in itertools.product(self.cluster.members, zip(followers, self.links)):
            member.flags = [flag.replace(follower.peer_address, link.address) for flag in member.flags]
        for member in self.cluster.members:
            member.environment |= environment(member)
        self.enterContext(self.cluster)
        eventually("n1 leads", lambda: self.cluster.coordctl("leader", "transfer", "n1", check=False).returncode == 0)

    def add_users(self, *names):
        """Turns access control on. Returns the tenants, which have the role `app`."""
        self.cluster.ctl_flags = ["--timeout", "25s"]  # a busy machine hashes passwords slowly
        ctl = self.cluster.coordctl
        ctl("role", "add", "app")
        ctl("role", "allow", "app", "read,write,lock", "--all")
        ctl("role", "allow", "app", "read,write", "_coord/zk/")
        for name in "root", *names:
            ctl("user", "add", name, "--role", "admin" if name == "root" else "app", "--password-stdin", stdin=PASSWORD)
        ctl("auth", "enable")
        self.root = self.log_in("root")
        return [self.log_in(name) for name in names]

    def log_in(self, name):
        login = self.leader.served("POST", "/v1/login", {"user": name, "password": PASSWORD})
        return Tenant(name, HOST, login.json()["token"])

    async def connect(self, protocol, member, tenant):
        return self.enterContext(contextlib.closing(await WIRES[protocol](member.address, tenant).open()))

    async def reconnect(self, wire):
        return self.enterContext(contextlib.closing(await wire.reconnect()))

    async def hold(self, protocol, member, tenant):
        """Returns a connection, and a lease that holds a lock."""
        wire = await self.connect(protocol, member, tenant)
        lease = await wire.grant(TTL_S)
        await wire.lock(f"lock-{protocol}".encode(), lease)
        return wire, lease

    async def prepare_releases(self, member, tenant):
        """Returns, by protocol, a connection and each of the requests by which a holder releases."""
        releases = {}
        for protocol in "native", "http", "etcd":
            wire = await self.connect(protocol, member, tenant)
            lease = await wire.grant(TTL_S)
            requests = [await wire.lock(f"{protocol}-{number}".encode(), lease) for number in range(5)]
            releases[protocol] = wire, lease, requests
        keys = [b"etcd-%d/%x" % (number, lease) for number in range(3)]
        exists = proto(1, 0, keys[1], 0)  # its version is greater than 0
        created = int((await self.ask_gateway(tenant, "kv/range", keys[2]))["kvs"][0]["create_revision"])
        requests[:3] = [rpc("KV/DeleteRange", proto(keys[0])),
                        rpc("KV/Txn", proto(exists, proto(None, None, proto(keys[1])))),
                        rpc("Election/Resign", proto(proto(b"etcd-2", keys[2], created)), "v3electionpb")]
        return releases

    async def ask_gateway(self, tenant, method, key):
        with contextlib.closing(await self.connect("http", self.leader, tenant)) as wire:
            body = json.dumps({"key": base64.b64encode(key).decode()}).encode()
            return json.loads(await wire.call(wire.request(f"POST /v3/{method}", body)))

    async def fall_behind(self, seconds):
        """The last member does. The rate applies to each connection, so heartbeats still pass."""
        self.links[-1].rate = 200_000
        importer = await self.connect("native", self.leader, self.root)
        for _ in range(seconds * 2 // 5):
            await asyncio.gather(*(importer.store([b"imported"], bytes(50_000)) for _ in range(10)))

    def administer(self, *command):
        self.cluster.coordctl(*command, environment={"COORDCTL_TOKEN": self.root.token})

    async def check_each(self, check, protocols=WIRES):
        """At the same time, so that no session expires while another protocol fails."""
        for protocol, result in zip(protocols, await asyncio.gather(*map(check, protocols), return_exceptions=True)):
            with self.subTest(protocol):
                if result:
                    raise result


class LaggingMember(Case):
    async def asyncSetUp(self):
        self.start(3)
        self.quiet, = self.add_users("quiet")
        self.holders = {each: await self.hold(each, self.cluster.members[-1], self.quiet) for each in WIRES}
        await self.fall_behind(30)

    async def expect_refusal(self, protocol):
        wire, lease = self.holders[protocol]
        with self.assertRaises(ConnectionError if protocol == "zookeeper" else Refused):  # a ping has no error
            await asyncio.wait_for(wire.renew(lease), PROMPT_S)

    async def keep_renewing(self, protocol, *, reconnect):
        """For longer than a ZooKeeper session, and than the 5 s for which a member trusts its access rules."""
        wire, lease = self.holders[protocol]
        for _ in range(12):
            await asyncio.sleep(1)
            async with asyncio.timeout(PROMPT_S):
                wire = await self.reconnect(wire) if reconnect else wire
                await wire.renew(lease)

    async def test_Renewals_AreAnsweredPromptly(self):
        await self.check_each(lambda each: self.keep_renewing(each, reconnect=False))

    async def test_Renewals_OnNewConnections_AreAnsweredPromptly(self):
        """A ZooKeeper client resumes only at a member that has caught up."""
        await self.check_each(lambda each: self.keep_renewing(each, reconnect=True), ["native", "http", "etcd"])

    async def test_Renewal_OfARemovedUser_IsRefused(self):
        self.administer("user", "remove", "quiet")
        await self.check_each(self.expect_refusal)

    async def test_Renewal_WithARevokedToken_IsRefused(self):
        """A ZooKeeper client logs in with its password."""
        logout = self.leader.served("POST", "/v1/logout", headers={"Authorization": f"Bearer {self.quiet.token}"})
        self.assertLess(logout.status, 300)
        await self.check_each(self.expect_refusal, ["native", "http", "etcd"])

    async def test_Renewal_WithoutTheRightToItsLock_IsRefused(self):
        """The locks of etcd and ZooKeeper are keys, which a renewal does not check."""
        self.administer("user", "revoke", "quiet", "app")
        await self.check_each(self.expect_refusal, ["native", "http"])


class WaitingRequests(Case):
    """ZooKeeper's clients stay connected while their requests wait for longer than the session's timeout."""

    TIMEOUT_S = 10

    def open_sessions(self, *places):
        """One for each member and user. Like a real client, each fails after 2/3 of its timeout in silence."""
        self.clients = []
        for member, user in places:
            client = self.enterContext(zk.Client(member.address, 1000 * self.TIMEOUT_S))
            if user:
                client.ok(zk.auth(f"{user}:{PASSWORD}"))
            client.ok(zk.create(f"/{client.session}", flags=zk.EPHEMERAL))
            client.socket.settimeout(self.TIMEOUT_S * 2 / 3)
            self.clients.append(client)
            self.ping(self.clients, 0)
        return self.clients

    def ping(self, clients, seconds, meanwhile=lambda: None):
        """Returns the other replies that have arrived."""
        replies, end = [], time.monotonic() + seconds
        while True:
            meanwhile()
            for client in clients:
                client.send(zk.PING)
                while (reply := client.reply()).xid != zk.PING.xid:
                    replies.append(reply)
            if time.monotonic() >= end:
                return replies
            time.sleep(1)

    async def test_ReadsWritesAndEvents_WaitForAMemberThatLags(self):
        self.start(3)
        self.add_users("quiet", "revoked")
        lagging = self.cluster.members[-1]
        self.open_sessions(*[(lagging, "quiet")] * 6, (lagging, "revoked"), (self.leader, "quiet"))
        busy, flooding, reader, writer, mixer, watcher, revoked, changer = self.clients
        for client in watcher, revoked:
            client.call(zk.exists("/changed", watch=True))
        await self.fall_behind(10)
        changer.ok(zk.create("/changed"))
        mixer.send(zk.create("/mixed"), zk.exists("/mixed"), zk.delete("/mixed"))
        await self.fall_behind(40)
        self.administer("user", "revoke", "revoked", "app")
        writer.send(zk.create("/written"), zk.sync())
        early = self.ping(self.clients, 6)  # the member trusts its rules for 5 s

        reader.send(zk.exists("/written"))
        busy.send(zk.exists("/"))
        flooding.send(*[zk.exists("/")] * 21_000)  # more than the member reads ahead
        with ThreadPoolExecutor() as pool:
            unpinged = [pool.submit(each.reply) for each in (busy, flooding)]
            early += self.ping(self.clients[2:], self.TIMEOUT_S + 4, lambda: busy.send(zk.exists("/")))
            self.assertEqual([reply.error for reply in early], [0] * 3, "only the pipeline that began in time")
            self.assertEqual((watcher.events, revoked.events), ([], []))
            self.assertEqual([each.done() for each in unpinged], [False] * 2)
            self.links[-1].rate = None
            self.assertEqual([each.result().error for each in unpinged], [0] * 2)
        self.assertEqual([client.reply().error for client in (reader, writer, writer)], [0] * 3)
        self.assertEqual((watcher.take_events(), revoked.take_events()), ([zk.Event(zk.CREATED, "/changed")], []))
        self.assertLessEqual({str(each.session) for each in self.clients}, set(changer.ok(zk.get_children("/"))))

    async def test_WithheldEvent_DoesNotReachADemotedAdministrator(self):
        """The role `app` still lets the user read, so only the node's ACL forbids the event."""
        self.start(3)
        self.add_users("demoted")
        self.administer("user", "grant", "demoted", "admin")
        lagging = self.cluster.members[-1]
        demoted, admin, changer = self.open_sessions((lagging, "demoted"), (lagging, "root"), (self.leader, "root"))
        for client in demoted, admin:
            client.call(zk.exists("/secret", watch=True))
        await self.fall_behind(10)
        changer.ok(zk.create("/secret", acl=[zk.Acl(zk.ALL, "digest", zk.digest_id("other:password"))]))
        await self.fall_behind(20)
        self.administer("user", "revoke", "demoted", "admin")
        self.ping(self.clients, 7)  # the member trusts its rules for 5 s
        self.assertEqual((demoted.events, admin.events), ([], []))

        self.links[-1].rate = None
        self.assertEqual(admin.take_events(), [zk.Event(zk.CREATED, "/secret")])
        with contextlib.suppress(ConnectionError):
            demoted.call(zk.sync())
        self.assertEqual(demoted.events, [])

    async def test_WritesAndSyncs_WaitWhileAllDisksStall(self):
        self.start(3, environment=lambda member: {
            "LD_PRELOAD": str(BIN / "slow_disk.so"), "COORD_TEST_SYNC_MS": "0", "COORD_TEST_LOOP_SYNCS": "/dev/null",
            "COORD_TEST_DISK_HANGS": str(self.cluster.directory / f"{member.name}.hangs")})
        stall = self.enterContext(contextlib.ExitStack())

        def hang(member):
            file = self.cluster.directory / f"{member.name}.hangs"
            file.write_text(str(member.process.pid))
            stall.callback(file.unlink)
        members = self.cluster.members
        clients = self.open_sessions(*[(member, None) for member in members * 2])
        hang(members[2])
        clients[0].ok(zk.create("/unapplied"))  # so no read barrier passes at that member
        hang(members[0])
        hang(members[1])
        for client in clients[:3]:
            client.send(zk.create("/written", flags=zk.SEQUENTIAL))
        clients[-1].send(zk.sync())
        self.assertEqual(self.ping(clients, 30), [])  # two of the member's own barriers time out
        stall.close()
        self.assertEqual([client.reply().error for client in (*clients[:3], clients[-1])], [0] * 4)
        clients[0].ok(zk.sync())
        self.assertEqual(sum(name.startswith("written") for name in clients[0].ok(zk.get_children("/"))), 3)

    async def test_Write_ThatKeepsBreakingTheLinkToTheLeader_ClosesItsConnection(self):
        """Renewals are small and still pass, so nothing else tells the client to move."""
        self.start(3)
        _, leader, follower = self.cluster.members
        eventually("n2 leads", lambda: self.cluster.coordctl("leader", "transfer", "n2", check=False).returncode == 0)
        client, = self.open_sessions((follower, None))
        self.links[0].packet_bytes_max = 1400
        client.send(zk.set_data(f"/{client.session}", bytes(5000)))
        with self.assertRaises(ConnectionError):
            self.ping([client], 30)  # at the second break; with STEADY, the two take 6 and 12 s to notice
        with client.resume(leader.address) as moved:
            moved.ok(zk.delete(f"/{client.session}"))


class LimitedRate(Case):
    async def test_Holder_Releases_ButDeletesNoOtherKeys(self):
        self.start(3)
        tenant, follower = Tenant("", HOST), self.cluster.members[-1]
        releases = await self.prepare_releases(follower, tenant)
        etcd = releases["etcd"][0]
        await etcd.store([b"plain"], b"")
        nodes = await self.connect("zookeeper", follower, tenant)
        releases["zookeeper"] = nodes, 0, [await nodes.lock(b"node-%d" % number, 0) for number in range(30)]
        self.cluster.coordctl("config", "set", "max-client-rate", "1")
        eventually("the limit applies", lambda: follower.request("GET", "/v1/kv/plain").status == 429)

        async def check(protocol):
            wire, lease, requests = releases[protocol]
            async with asyncio.timeout(15):  # ZooKeeper's clients wait for their rate
                for request in requests:
                    await wire.call(request)
            await wire.revoke(lease)
        cancel = f"/v1/locks/http-0?session={releases['http'][1]}&cancel"  # by a waiter that has missed its grant
        self.assertEqual([follower.request("DELETE", cancel).status for _ in range(3)], [200] * 3)
        await self.check_each(check, list(releases))
        with self.assertRaisesRegex(Refused, "too many requests"):
            for _ in range(20):
                await etcd.call(rpc("KV/DeleteRange", proto(b"plain")))
        for target in "/v1/leases/12345", "/v1/locks/free?session=12345":
            self.assertIn(429, [follower.request("DELETE", target).status for _ in range(20)], "nothing to release")

    async def test_Release_AtAMemberThatLags_IsNotOvertakenByALaterWrite(self):
        """The member has not applied the grant, so the release waits 1 s for a barrier. The rate refills sooner."""
        self.start(3, "--max-host-rate=127.0.0.2=4")
        self.root = Tenant("", HOST)
        wire = await self.connect("native", self.cluster.members[-1], Tenant("", "127.0.0.2"))
        unlimited = await self.connect("native", self.leader, self.root)
        holder, successor = await unlimited.grant(TTL_S), await unlimited.grant(TTL_S)
        await self.fall_behind(10)
        release = await unlimited.lock(b"lock", holder)
        try_lock = native.write(native.ACQUIRE, (native.words(successor, 0), (b"", b"lock")))

        *puts, released = map(asyncio.create_task, [*(wire.store([b"k"], b"") for _ in range(8)), wire.call(release)])
        self.assertIsInstance((await asyncio.gather(*puts, return_exceptions=True))[-1], Refused)
        await asyncio.sleep(0.5)
        await wire.call(try_lock)  # refused if the lock is still taken
        await released


class FullMember(Case):
    LIMIT = 24
    PLAN = draw(0, {"keys": 1, "batch": 1, "key_bytes": 20, "sent_bytes": 10, "stored_bytes": 10})

    def tenant(self):
        return Tenant("", HOST)

    async def use_up_connections(self, tenant):
        """With one for each host, all of the holders' user, so that no client is large enough to give way."""
        admitted = 0
        async with asyncio.timeout(30):
            while admitted < self.LIMIT:
                wire = await self.connect("http", self.leader, Tenant("", f"127.0.0.{2 + admitted}", tenant.token))
                try:
                    await wire.call(wire.encode("get", self.PLAN, 0))
                    admitted += 1
                except OSError:  # a closed connection still counts
                    await asyncio.sleep(0.1)

    async def test_Holder_ThatConnectsAgain_Renews_ButNoNewClientIsServed(self):
        self.start(1, f"--max-connections={self.LIMIT}")
        tenant = self.tenant()
        holders = {each: await self.hold(each, self.leader, tenant) for each in WIRES}
        await holders["zookeeper"][0].store([b"busy", b"busy/stored"], b"")
        for wire, _ in holders.values():
            await fill(wire, self.PLAN)
            for operation in "get", "put":  # which succeed within the limit
                await wire.call(wire.encode(operation, self.PLAN, 0))
            wire.close()
        await self.use_up_connections(tenant)

        async def check(protocol):
            wire, lease = holders[protocol]
            for operation in "get", "put":
                async with asyncio.timeout(PROMPT_S):
                    wire = await self.reconnect(wire)
                    await wire.renew(lease)
                if protocol == "zookeeper":  # a ping overtakes the login, which would then displace the next connection
                    await wire.call(wire.encode(operation, self.PLAN, 0))
                with self.assertRaises(OSError, msg=operation):  # a refusal, a disconnection or a timeout
                    async with asyncio.timeout(PROMPT_S):
                        serves_holder = protocol in ("native", "zookeeper")
                        other = await self.connect(protocol, self.leader, tenant) if serves_holder else wire
                        await other.call(other.encode(operation, self.PLAN, 0))
                wire.close()
        await self.check_each(check)

        wire, lease = holders["etcd"]
        wire = await self.reconnect(wire)
        put, renewal = await asyncio.gather(wire.call(wire.encode("put", self.PLAN, 0)), wire.renew(lease),
                                            return_exceptions=True)
        self.assertEqual([isinstance(each, Exception) for each in (put, renewal)], [True, False], "sent together")

    async def test_Holder_ThatConnectsAgain_Releases(self):
        self.start(1, f"--max-connections={self.LIMIT}")
        tenant = self.tenant()
        releases = await self.prepare_releases(self.leader, tenant)
        await fill(releases["http"][0], self.PLAN)
        for wire, _, _ in releases.values():
            wire.close()
        await self.use_up_connections(tenant)

        async def check(protocol):
            wire, lease, requests = releases[protocol]
            for request in requests:
                wire = await self.reconnect(wire)
                await wire.call(request)
            await (await self.reconnect(wire)).revoke(lease)
        await self.check_each(check, list(releases))
        await self.ask_gateway(tenant, "kv/deleterange", b"k")
        with self.assertRaisesRegex(Refused, "too many requests"):
            await self.ask_gateway(tenant, "kv/put", b"k")
        with self.assertRaisesRegex(Refused, "too many requests"):
            await (await self.reconnect(releases["etcd"][0])).store([b"k"], b"")


class FullMemberWithUsers(FullMember):
    def tenant(self):
        return self.add_users("quiet")[0]


class FullCluster(unittest.TestCase):
    TTL_S = 10

    def test_RealHolders_KeepTheirLocks_ThroughAFailoverToFullMembers(self):
        names = "coordctl", "python", "go", "node"
        for missing in filter(None, map(clients.missing_for, names)):
            skip(f"needs {missing}")
        cluster = self.enterContext(Cluster(3))
        environment = ENVIRONMENT | {"COORDCTL_ENDPOINTS": cluster.endpoints}
        commands = {name: clients.prepare(name, ROOT, BIN, cluster.directory) for name in names}
        stack = self.enterContext(contextlib.ExitStack())
        claims = [hold(stack, name, commands[name], environment, self.TTL_S)[1] for name in names]
        leader = cluster.leader()
        for member in cluster.members:
            filler = stack.enter_context(contextlib.closing(member.connect()))
            filler.request("GET", "/v1/kv/k", headers={"User-Agent": "filler"})
            filler.getresponse().read()
        cluster.coordctl("config", "set", "max-connections", "1")
        for each in leader.request("GET", "/v1/connections").json()["connections"]:
            if "filler" not in str(each):
                leader.request("DELETE", f"/v1/connections/{each['id']}")
        time.sleep(self.TTL_S + 2)
        leader.kill()
        time.sleep(2 * self.TTL_S)
        self.assertEqual([claim.describe(0) for claim in claims if "lost" in claim or "stopped" in claim], [])
        self.assertEqual({each.request("GET", "/v1/kv/k").status for each in cluster.members if each != leader}, {429})


class LargeWrites(Case):
    CONNECTIONS = 80
    QUIET_BYTES = 70_000

    async def check(self, protocol):
        """Counts the writes that finish first, so the machine's speed does not matter. Both users have one host."""
        self.start(3)
        quiet, busy = self.add_users("quiet", "busy")
        wires = []
        for number, tenant in enumerate([busy] * self.CONNECTIONS + [quiet]):
            wires.append(await self.connect(protocol, self.leader, tenant))
            await wires[-1].store([b"small-%d" % number], b"")  # completes the login
            if protocol == "zookeeper":  # its logins take long enough for a session to expire
                await asyncio.gather(*(wire.renew(0) for wire in wires))
        for link in self.links:
            link.rate = 12_500_000
        keys, value, written = (b"large-%d" % each for each in itertools.count()), bytes(1_000_000), asyncio.Queue()

        async def load(wire):
            while not wire.closed:
                with contextlib.suppress(OSError):
                    written.put_nowait(await wire.store([next(keys)], value))
        for wire in wires[:-1]:
            self.addCleanup(asyncio.create_task(load(wire)).cancel)
        async with asyncio.timeout(60):
            for _ in range(15):
                await written.get()
            before = written.qsize()
            await wires[-1].store([b"quiet"], bytes(self.QUIET_BYTES))
        self.assertLess(written.qsize() - before, self.CONNECTIONS / 3)

    async def test_SecondUser_Native_DoesNotWaitForAll(self):
        await self.check("native")

    async def test_SecondUser_OverHttp_DoesNotWaitForAll(self):
        await self.check("http")

    async def test_SecondUser_OfEtcd_DoesNotWaitForAll(self):
        await self.check("etcd")

    async def test_SecondUser_OfZooKeeper_DoesNotWaitForAll(self):
        await self.check("zookeeper")


if __name__ == "__main__":
    unittest.main()
