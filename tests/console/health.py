"""The tests of the header and the first page under faults, limits and changing rights. console_test.py runs them."""

import contextlib
import os
import signal
import socket
from pathlib import Path

from fixture import HOSTILE, ROOT_LOGIN, ConsoleTest, browser, confirm, load_page, log_in, open_key
from harness import STEADY, Cluster, eventually
from proxy import Proxy

# What shows a good state in colour. Whatever is in `.stale` is grey.
GREEN = "#health .good, main .good:not(.stale *)"


def is_dialled_by(member, connection):
    ports = [f"0100007F:{port:04X}" for _, port in (connection.getpeername(), connection.getsockname())]
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
    names = {f"socket:[{row[9]}]" for row in rows if row[1:3] == ports}
    for file in Path(f"/proc/{member.process.pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            if os.readlink(file) in names:
                return True
    return False


class PeerLink(Proxy):
    """In front of a member's peer port. It closes the connections of the member `barred`."""

    barred = None

    def forward(self, source, target, doomed, requests):
        with contextlib.suppress(OSError):
            if requests and self.barred and is_dialled_by(self.barred, source):
                source.shutdown(socket.SHUT_RDWR)
        super().forward(source, target, doomed, requests)


class OwnClusterTest(ConsoleTest):
    """Each test has a cluster to break. The browser reaches n1 through `self.proxy`."""

    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.n1, self.n2, self.n3 = self.cluster.members
        self.has_users = False
        self.proxy = self.enterContext(contextlib.closing(Proxy(self.n1)))
        self.addCleanup(load_page)
        self.requested, self.roots = [], (f"http://{self.proxy.address}/",)
        browser.driver.get("about:blank")
        browser.requests()

    def start(self, *flags):
        for member in self.cluster.members:
            member.flags += flags
        self.cluster.start()
        self.cluster.await_discoverable()

    def call(self, method, target, body=None):
        response = self.n1.served(method, target, body, ROOT_LOGIN if self.has_users else {})
        self.assertLess(response.status, 300, response.body)
        return response

    def add_users(self):
        self.call("POST", "/v1/roles", {"name": "payments"})
        self.call("POST", "/v1/roles/payments/rules", {"right": "read", "key": "payments/", "prefix": True})
        for user in "root", "alice":
            self.call("POST", "/v1/users", {"name": user, "password": f"{user}-password"})
            self.call("PUT", f"/v1/users/{user}/roles/admin")
        self.call("PUT", "/v1/users/alice/roles/payments")
        self.call("PUT", "/v1/auth", {"enabled": True})
        self.has_users = True

    def open(self, view="cluster", user=None):
        load_page(f"http://{self.proxy.address}")
        browser.go(f"#/{view}")
        if user:
            log_in(user)

    def expect_health(self, word):
        browser.find("#health", word)
        browser.find(".tile", word)


class HealthTest(OwnClusterTest):
    def expect_unknown(self):
        self.expect_health("No answer")
        browser.find(".tile", "The health is unknown since")
        self.assertEqual(browser.texts("td[data-label=State]"), ["Unknown"] * 3)
        self.assertEqual(browser.texts(GREEN), [])

    def test_Health_IsUnknown_WhenTheMemberIsDead(self):
        self.start()
        self.open()
        self.expect_health("Healthy")
        self.n1.kill()
        self.n3.kill()
        self.expect_unknown()
        browser.find(".notice", "does not answer")
        browser.inspect("health-unknown")
        browser.click("Charts")
        browser.find(".charts.stale")
        browser.click("Cluster")
        self.cluster.start()
        self.expect_health("Healthy")
        browser.gone(".stale")

    def test_Health_IsUnknown_BeforeARequestToASilentMemberTimesOut(self):
        self.start(*STEADY)
        self.open()
        self.expect_health("Healthy")
        self.n1.signal(signal.SIGSTOP)
        self.expect_unknown()
        self.assertEqual(browser.texts(".notice"), [])
        self.n1.signal(signal.SIGCONT)
        self.expect_health("Healthy")

    def test_View_IsGrey_WhileTheBrowserIsCutOff(self):
        self.start()
        session = self.call("POST", "/v1/sessions?ttl=10m").json()["id"]
        self.call("POST", f"/v1/locks/nightly?session={session}")
        self.open("locks")
        browser.find(".lock", "Holder")
        self.proxy.silent = True
        browser.find("#health", "No answer")
        browser.find(".stale .lock", "Holder")
        self.assertEqual(browser.texts(GREEN), [])
        browser.inspect("locks-stale")
        self.call("DELETE", f"/v1/sessions/{session}")
        self.proxy.silent = False
        self.proxy.drop_connections()
        browser.find("#health", "Healthy")
        browser.gone(".lock, .stale, .notice")

    def test_Events_AreNotLive_BeforeASilentStreamTimesOut(self):
        self.start(*STEADY)
        self.open("events")
        browser.find(".events .badge", "Live")
        self.n1.signal(signal.SIGSTOP)
        browser.find(".events .badge", "No answer")
        self.assertEqual(browser.texts(".notice"), [])
        self.n1.signal(signal.SIGCONT)
        browser.find(".events .badge", "Live")

    def test_Partition_IsThisMembersProblem_AndLeadsToTheOthers(self):
        links = []
        for member in self.cluster.members:
            links.append(self.enterContext(contextlib.closing(PeerLink(member, peers=True))))
            for each in self.cluster.members:
                each.flags = [flag.replace(member.peer_address, links[-1].address) for flag in each.flags]
        self.start()
        eventually("n1 leads", lambda: self.n1.request("POST", "/v1/leader?to=n1").status == 200)
        self.open()
        self.expect_health("Healthy")
        links[0].accepts = False
        for link in links:
            link.barred = self.n1
            link.drop_connections()
        self.expect_health("No quorum")
        browser.find(".tile", "1 of 3 voters")
        browser.find(".notice", "This member reaches no quorum")
        browser.inspect("partition")
        self.roots += (f"{self.n2.url}/",)
        browser.click("n2", ".notice a")
        self.expect_health("Degraded")
        self.assertIn("n1", browser.find("tr", "Unreachable").text)
        links[0].accepts = True
        for link in links:
            link.barred = None
        self.open()
        self.expect_health("Healthy")

    def test_FullDisks_AreRed_OnlyIfWritesAreRefused(self):
        def fill_disk(member):
            member.stop()
            member.start(*member.flags, "--storage-reserve", "1000000GiB")
        self.start()
        self.open()
        fill_disk(self.n3)
        browser.find("tr", "Disk full")
        self.expect_health("Degraded")
        self.call("PUT", "/v1/kv/k", "1")
        fill_disk(self.n2)
        self.expect_health("Refuses writes")
        browser.find("#health .bad")
        self.assertIn("Puts and new locks are refused\nthe disk of n", browser.find(".notice").text)
        self.assertEqual(self.n1.served("PUT", "/v1/kv/k", "2").json()["code"], "storageFull")
        browser.inspect("refuses-writes")
        self.n2.stop()
        self.n2.start()
        eventually("n1 leads", lambda: self.n1.request("POST", "/v1/leader?to=n1").status == 200)
        self.expect_health("Degraded")
        browser.gone(".notice.bad")

    def test_Verdict_IsNotHealthy_WhenNothingCommitsOrAllAreDrained(self):
        self.start()
        self.open()
        self.expect_health("Healthy")
        changes = [{}, {"draining": True}, {"caught_up": False}]
        self.assertEqual(browser.run("""
            return import("/console/monitor.js").then(({ samples, health }) => arguments[0].map((change) => {
                const last = samples.at(-1);
                samples.push({ ...last, rows: last.rows.map((row) => ({ ...row, ...change })) });
                const { word } = health();
                samples.pop();
                return word;
            }))""", changes), ["Healthy", "Degraded", "Writes stall"])

    def test_DrainedMember_IsShown_AndNotOfferedAsLeader(self):
        self.start(*STEADY)
        eventually("n1 leads", lambda: self.n1.request("POST", "/v1/leader?to=n1").status == 200)
        self.call("POST", "/v1/members/n2/drain")
        self.open()
        self.assertIn("n2", browser.find("tr", "Draining").text)
        browser.click("Move the leader")
        self.assertEqual(browser.texts("dialog option"), ["The best one", "n3"])

    def test_Group_IsInTrouble_WhenItsShardsWaitForStoppedWorkers(self):
        self.start()
        for group in "stopped", "running":
            session = self.call("POST", "/v1/sessions?ttl=10m").json()["id"]
            self.call("POST", f"/v1/groups/{group}",
                      {"session": session, "shards": 3, "id": HOSTILE, "return_within": "10m"})
            if group == "stopped":
                self.call("DELETE", f"/v1/sessions/{session}")
        self.open()
        self.assertEqual(browser.find(".failures", "1 group in trouble").text.split()[4:], ["stopped", "3", "waiting"])


class CausesTest(OwnClusterTest):
    def unset(self, setting):
        browser.click("Settings")
        browser.click("Unset", f"tr[data-id={setting}] button")
        confirm("Unset")
        browser.find("#health", "Healthy")

    def test_RateLimit_IsNamed_AndCanBeLifted(self):
        self.start()
        self.open()
        self.expect_health("Healthy")
        self.call("PUT", "/v1/config/max-client-rate", {"value": "1"})
        self.expect_health("Over a limit")
        browser.find(".notice", "max-client-rate")
        browser.inspect("over-a-limit")
        self.unset("max-client-rate")

    def test_Members_FailWithTheRateLimit_InsteadOfLosingTheLeader(self):
        self.start("--max-host-rate", "127.0.0.1=1")
        self.open("none")
        browser.find("main", "no such page")
        outcomes = browser.run("""
            return import("/console/api.js").then(({ members }) => Promise.all([1, 2, 3, 4, 5, 6].map(() =>
                members().then((list) => "active" in list.members[0], (error) => error.code))))""")
        self.assertEqual(set(outcomes) - {True}, {"overloaded"})

    def test_ConnectionLimit_IsNamed_AndCanBeLifted_AfterALogin(self):
        self.start()
        self.add_users()
        holder = self.enterContext(contextlib.closing(self.n1.connect()))
        holder.request("GET", "/v1/kv/k", headers={**ROOT_LOGIN, "Accept": "text/event-stream"})
        self.assertEqual(holder.getresponse().status, 200)
        self.call("PUT", "/v1/config/max-client-connections", {"value": "1"})
        self.open(user="root")
        browser.find("#health", "Over a limit")
        browser.find(".notice", "max-client-connections")
        self.unset("max-client-connections")

    def test_Token_ThatExpiresDuringAnOutage_LeadsToTheLogin(self):
        self.start("--token-ttl-ms", "6000")
        self.add_users()
        self.open(user="root")
        self.expect_health("Healthy")
        self.n2.kill()
        self.n3.kill()
        browser.find(".login", "Your login has ended")
        log_in("root")
        self.expect_health("No quorum")

    def test_Token_ThatAMemberCannotConfirm_LeadsToTheLogin(self):
        self.start()
        self.add_users()
        token = self.call("POST", "/v1/login", {"user": "root", "password": "root-password"}).json()["token"]
        ended = {"Authorization": f"Bearer {token}"}
        self.n1.served("POST", "/v1/logout", headers=ended)
        self.n2.kill()
        self.n3.kill()
        eventually("the token is in doubt", lambda: self.n1.request("GET", "/v1/auth", headers=ended).status == 503)
        self.open()
        browser.run("sessionStorage.setItem('coord-token', arguments[0])", token)
        browser.driver.refresh()
        browser.find(".login", "Your login has ended")

    def test_Views_FollowTheUsersRights(self):
        self.start()
        for key in "payments/endpoint", "search/synonyms":
            self.call("PUT", f"/v1/kv/{key}", "1")
        self.add_users()
        self.open("keys", user="alice")
        browser.find(".node", "search/")
        browser.find("#account .badge", "admin")
        self.call("DELETE", "/v1/users/alice/roles/admin")
        browser.gone("#account .badge")
        browser.find(".node", "payments/")
        self.assertEqual(browser.texts(".node .mono"), ["payments/"])
        self.assertEqual(browser.texts(".notice, .spread .button:not([hidden])"), [])
        self.call("PUT", "/v1/users/alice/roles/admin")
        browser.find(".node", "search/")
        browser.find("#account .badge", "admin")

    def test_Delete_WhoseResponseIsLost_IsUnknown_OrRecognized(self):
        self.start()
        for key in "lost", "repeated":
            self.call("PUT", f"/v1/kv/{key}", "1")
        self.open("none")
        open_key("lost")
        browser.click("Delete", ".key button")
        # A browser does not repeat a request whose response has begun.
        self.proxy.cut_responses_at = b'"deleted":1'
        confirm("Delete")
        browser.find(".key .notice", "The outcome is unknown")
        self.proxy.cut_responses_at = None
        browser.find(".key", "does not exist")
        browser.find("#health", "Healthy")
        self.assertNotIn("does not answer", browser.text())
        browser.inspect("outcome-unknown")

        browser.go("#/keys?key=repeated")
        browser.find(".key h2", "repeated")
        browser.click("Delete", ".key button")
        self.proxy.lose_response_to = b"DELETE "
        confirm("Delete")
        browser.wait("it has an outcome", lambda: browser.text("#toast") or browser.text(".key .notice"))
        self.assertNotIn("Not deleted", browser.text())
        self.assertNotEqual(browser.text("#toast"), "Deleted")
