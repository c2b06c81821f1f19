#!/usr/bin/python3
"""Uses the console in a browser, against three members. Other arguments go to unittest."""

import argparse
import base64
import random
import sys
import time
import unittest
from pathlib import Path
from urllib.parse import quote

from browser import DESKTOP, TELEPHONE, Browser, Keys
from harness import Cluster

ROOT_LOGIN = {"Authorization": "Basic " + base64.b64encode(b"root:root-password").decode()}
SETTINGS = '{\n  "currency": "EUR",\n  "retries": 3,\n  "timeout_ms": 800,\n  "providers": ["card", "sepa"]\n}'
HOSTILE = '<img src=x onerror="document.title=1"><script>document.title=1</script>\'"&amp;'

browser = cluster = member = None


def call(method, target, body=None, headers=None, at=None):
    response = (at or member).request(method, target, body, {"User-Agent": "deployer/2.1", **(headers or {})})
    assert response.status < 300, f"{method} {target}: {response.status} {response.body}"
    return response


def put(key, value, query="", **options):
    return call("PUT", f"/v1/kv/?key={quote(key)}{query}", value, **options).json()["revision"]


def get(key, **options):
    return call("GET", f"/v1/kv/?key={quote(key)}", **options)


def put_many(keys):
    for start in range(0, len(keys), 100):
        call("POST", "/v1/txn", {"then": [{"op": "put", "key": key, "value": "1"} for key in keys[start:start + 100]]})


def session(name, host="app-1", pid=4711):
    return call("POST", "/v1/sessions", {"ttl": "10m", "name": name, "host": host, "pid": pid}).json()["id"]


def open_key(key):
    browser.go(f"#/keys?key={quote(key)}")
    browser.find(".key dl")


def save():
    browser.click("Save", ".editor button")
    browser.gone(".editor")


def load_page():
    browser.driver.get("about:blank")
    browser.driver.get(f"{member.url}/#/none")


class ConsoleTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        load_page()

    def setUp(self):
        self.requested = []
        browser.resize(*DESKTOP)
        browser.go("#/none")
        browser.find("main", "no such page")

    def tearDown(self):
        self.assertEqual(browser.errors(), [])
        requested = [url for url in self.requested + browser.requests() if url.startswith(("http", "ws"))]
        self.assertEqual([url for url in requested if not url.startswith(f"{member.url}/")], [])


class KeysTest(ConsoleTest):
    def test_Tree_OpensAKeyByKeyboard_AndKeepsTheFocusThroughUpdates(self):
        browser.go("#/keys?prefix=config/")
        browser.find(".node", "payments/").send_keys(Keys.ARROW_RIGHT)
        browser.find(".node", "settings.json")
        browser.press(Keys.ARROW_DOWN)
        browser.press(Keys.ARROW_DOWN)
        browser.press(Keys.ENTER)
        browser.find(".value", '"timeout_ms": 800')
        focused = browser.focused()
        put("config/payments/api-version", "2025-01")
        put("config/payments/settings.json", SETTINGS.replace("800", "1200"))
        browser.find(".value", '"timeout_ms": 1200')
        browser.find(".node", "api-version")
        self.assertEqual((browser.focused(), focused.text), (focused, "settings.json"))

        browser.go("#/keys?key=config/payments/settings.json")
        browser.find(".node", "services/")
        browser.click("Changed by deployer", "summary")
        self.assertEqual(browser.texts(".diff del, .diff ins"), ['  "timeout_ms": 800,', '  "timeout_ms": 1200,'])
        browser.inspect("keys")
        browser.resize(*TELEPHONE)
        browser.click("All keys")
        browser.find(".tree")
        self.assertEqual(browser.focused().text, "settings.json")
        browser.inspect("tree")

    def test_Tree_ShowsEveryEntryOnce_WhenAFolderHasSeveralPages(self):
        names = [f"{n:03}/" if n % 3 == 0 else f"{n:03}" for n in range(230)]
        put_many([f"jobs/{name}{leaf}" for name in names for leaf in ("abc" if name.endswith("/") else [""])])
        browser.go("#/keys?prefix=jobs/")
        shown = []
        for first in (0, 100, 200):
            if first:
                browser.click("Next 100")
            browser.find(".node:not(.more)", names[first])
            shown += browser.texts(".node:not(.more)")
        self.assertEqual(shown, names)
        browser.click("Previous 100")
        browser.find(".node", "199")
        self.assertEqual(browser.focused().text, "100")

    def test_Editor_CreatesDeletesAndRollsBack(self):
        browser.go("#/keys")
        browser.click("New key")
        browser.fill(".editor input", "flags/dark mode+\\xff")
        browser.fill("textarea", "on")
        browser.inspect("new-key")
        save()
        key = b"flags/dark mode+\xff"
        self.assertEqual(get(key).body, b"on")
        first = browser.find("summary", "Created by console").text.split()[1]

        browser.click("Delete", ".key button")
        browser.click("Delete", "dialog button")
        browser.find(".key", "does not exist")
        self.assertEqual(member.request("GET", f"/v1/kv/{quote(key)}").status, 404)
        browser.click(f"Revision {first} Created", "summary")
        browser.click("Roll back to")
        browser.inspect("roll-back")
        browser.click("Roll back", "dialog button")
        browser.find(".key dl")
        self.assertEqual(get(key).body, b"on")

    def test_RollBack_IsRefused_WhenTheKeyChangesBeforeItIsConfirmed(self):
        first = put("flags/limit", "1")
        put("flags/limit", "2")
        open_key("flags/limit")
        browser.click(f"Revision {first}", "summary")
        browser.click("Roll back to")
        put("flags/limit", "3")
        browser.refresh_now()
        browser.find(".key .value", "3")
        browser.click("Roll back", "dialog button")
        browser.find(".notice", "Not rolled back")
        self.assertEqual(get("flags/limit").body, b"3")

    def test_Editor_ShowsBothVersions_WhenTheKeyChangesDuringTheEdit(self):
        key, mine, theirs = "config/search/limits", "shards: 8\nreplicas: 3", "shards: 12\nreplicas: 2"
        put(key, "shards: 8\nreplicas: 2")
        open_key(key)
        browser.click("Edit")
        browser.fill("textarea", mine)
        put(key, theirs)
        browser.refresh_now()
        browser.find(".editor .notice", "was changed")
        self.assertEqual(browser.focused().get_property("value"), mine)

        browser.click("Locks")
        browser.find("h1", "Locks")
        browser.driver.back()
        browser.click("Save")
        browser.find(".conflict", "Not saved")
        self.assertEqual(browser.texts(".conflict ins"), ["shards: 12", "replicas: 3"])
        self.assertEqual(get(key).body.decode(), theirs)
        browser.inspect("conflict")

        put(key, "a third")
        browser.click("Overwrite")
        browser.find(".conflict", "a third")
        browser.click("Overwrite")
        browser.gone(".editor")
        self.assertEqual(get(key).body.decode(), mine)

    def test_Editor_KeepsTheLeaseAndEveryUntouchedByte(self):
        lease = session("importer")
        cases = [(b"\xef\xbb\xbfa\r\nb", "\nc", b"\r\nc"), (b"a\r\nb\nc\r", " 21", b"!"),
                 (bytes(range(256)), " fF", b"\xff"), ("\né😀 \n".encode(), "c", b"c")]
        for number, (value, typed, added) in enumerate(cases):
            key = f"files/{number}"
            put(key, value, f"&lease={lease}")
            browser.go(f"#/keys?key={key}")
            browser.find(".key h2", key)
            browser.click("Edit")
            browser.press(Keys.CONTROL, Keys.END, Keys.NULL, typed)
            save()
            self.assertEqual((get(key).body, get(key).headers["Coord-Lease"]), (value + added, lease))
        call("DELETE", f"/v1/sessions/{lease}")

    def test_Key_ShowsOnlyTheStart_WhenTheValueIsHuge(self):
        put("files/huge", "€" * 340_000)
        open_key("files/huge")
        browser.find(".key", "Showing the first 32 KiB of 996 KiB")
        self.assertEqual(set(browser.text(".key .value")), {"€"})

    def test_HostileKeysAndValues_StayText(self):
        browser.go("#/events")
        browser.find(".badge", "Live")
        key = f"odd/{HOSTILE.replace('/', '')}\u202egpj.exe\n".encode() + b"\xff" + b"w" * 200
        shown = f"{HOSTILE.replace('/', '')}\\u{{202e}}gpj.exe\\n\\xffw"
        put(key, HOSTILE)
        put("..", "dots")
        holder = session(HOSTILE, HOSTILE)
        call("POST", f"/v1/elections/{quote(key)}", {"session": holder, "value": HOSTILE})
        browser.find(".events td", shown)
        browser.inspect("hostile-events")
        for address, selector, text in [(f"#/keys?key={quote(key)}", ".key .value", HOSTILE),
                                        ("#/locks", ".lock h3", shown), (f"#/sessions?id={holder}", "dd", HOSTILE)]:
            browser.go(address)
            browser.find(selector, text)
            browser.find(".data", shown)
            self.assertEqual(browser.texts("main img, main script"), [])
            browser.inspect(f"hostile-{address[2:].split('?')[0]}")
        open_key("..")
        browser.find(".key .value", "dots")
        call("DELETE", f"/v1/sessions/{holder}")
        for odd in (key, ".."):
            call("DELETE", f"/v1/kv/?key={quote(odd)}")

    def test_Bytes_SurviveEveryEncoding(self):
        rng = random.Random(1)
        parts = [bytes([byte]) for byte in range(256)] + 8 * [
            part.encode() for part in ("\\", "\\x41", "\\u{41}", "n", "%41", "é", "\ufeff", "\U000e0001", "😀")]
        samples = [list(b"".join(rng.choices(parts, k=rng.randrange(8)))) for _ in range(1000)]
        damaged = browser.run("""
            return import("/console/bytes.js").then((b) => arguments[0].filter((sample) => {
                const bytes = b.fromArray(Uint8Array.from(sample));
                return [b.parseName(b.formatName(bytes)), b.fromUrl(b.toUrl(bytes)), b.fromHex(b.toHex(bytes))]
                    .some((result) => result !== bytes);
            }))""", samples)
        self.assertEqual(damaged, [])


class ViewsTest(ConsoleTest):
    def test_Locks_ShowHoldersTokensAndQueues_AndFollowARelease(self):
        first, second, third = (session("billing-worker", f"app-{n}", 4700 + n) for n in (1, 2, 3))
        token = call("POST", "/v1/locks/billing/invoices", {"session": first}).json()["token"]
        for waiter in (second, third):
            call("POST", "/v1/locks/billing/invoices", {"session": waiter, "wait": "1ms", "keep_place": True})
            call("POST", "/v1/locks/schema", {"session": waiter, "mode": "shared"})
        call("POST", "/v1/elections/scheduler", {"session": first, "value": "10.0.4.17:8443"})
        put("services/billing/app-1", "10.0.4.17:8443", f"&lease={first}")
        browser.click("Locks")
        self.assertIn(str(token), browser.find(".lock tr", "app-1").text.split())
        self.assertIn("app-3", browser.find(".lock tr", "Queued 2").text)
        browser.find(".lock", "publishes 10.0.4.17:8443")
        browser.inspect("locks")

        browser.click("billing-worker")
        browser.find("main a", "services/billing/app-1")
        browser.find("main li", "scheduler (election)")
        browser.inspect("session")
        browser.click("All sessions")
        browser.find("td", "app-2, pid 4702")
        browser.inspect("sessions")

        browser.go("#/locks?prefix=billing/")
        browser.find(".lock", "2 waiting")
        call("DELETE", f"/v1/sessions/{first}")
        browser.refresh_now()
        browser.find(".lock", "1 waiting")
        self.assertIn("app-2", browser.find(".lock tr", "Holder").text)
        self.assertEqual(browser.texts(".lock h3"), ["billing/invoices"])

    def test_Locks_ShowPermitsSetsAndDelays_AndASessionWhatItWaitsFor(self):
        first, second, third = (session("uploader", f"app-{n}", 4700 + n) for n in (1, 2, 3))
        terms = {"permits": 3, "keep_place": True}
        token = call("POST", "/v1/locks/pool/a", {"session": first, "delay": "10m", **terms}).json()["token"]
        call("POST", "/v1/locks/pool/a", {"session": second, "take": 2, **terms})
        call("POST", "/v1/locks", {"session": third, "names": ["pool/a", "pool/b"], **terms})
        call("DELETE", f"/v1/locks/pool/a?break&token={token}")
        browser.go("#/locks?prefix=pool/")
        browser.find(".lock", "2 of 3 permits")
        self.assertIn("app-1", browser.find(".lock tr", "delay ends in").text)
        self.assertIn("1 permit, in a set of 2 locks", browser.find(".lock tr", "Queued 1").text)
        browser.inspect("permits")
        browser.go(f"#/sessions?id={third}")
        self.assertIn("pool/b", browser.find("main .card", "Waits for").text)

    def test_Events_LoseNothing_AcrossAPauseAndARestart(self):
        browser.go("#/events?prefix=deploy/")
        browser.find(".badge", "Live")
        put("deploy/api", "v2.14.0")
        put("flags/elsewhere", "1")
        browser.find(".events td", "v2.14.0")
        browser.click("Pause")
        put("deploy/web", '{"image": "web:2.14.0", "replicas": 6}')
        call("DELETE", "/v1/kv/deploy/api")
        browser.find(".badge", "Paused")
        self.assertEqual(len(browser.texts(".events tbody tr")), 1)
        browser.click("Resume")
        browser.find(".events td", "delete")

        member.stop()
        try:
            browser.find(".notice", "does not answer")
            put("deploy/worker", "v2.14.1", at=cluster.leader())
        finally:
            cluster.start()
        browser.refresh_now()
        browser.find(".events td", "v2.14.1")
        self.assertEqual(browser.texts(".events td:first-child"),
                         ["deploy/worker", "deploy/api", "deploy/web", "deploy/api"])
        browser.inspect("events")

        put_many([f"deploy/batch/{n}" for n in range(300)])
        browser.find(".events header", "Last 200 of 304 events")
        self.assertEqual(len(browser.texts(".events tbody tr")), 200)

    def test_Events_ReportTheGap_WhenHistoryIsCompactedDuringAPause(self):
        browser.go("#/events?prefix=gap/")
        browser.find(".badge", "Live")
        browser.click("Pause")
        call("POST", "/v1/compact", {"revision": [put("gap/a", "missed") for _ in range(4)][-1]})
        get("gap/a")
        browser.click("Resume")
        browser.find(".notice", "Some events are missing")
        browser.find(".badge", "Live")
        put("gap/a", "seen")
        browser.find(".events td", "seen")

    def test_Charts_DrawTheMembersLoad(self):
        browser.click("Charts")
        browser.find(".legend", "Memory")
        until = time.monotonic() + (30 if browser.screenshots else 0)

        def drawn():
            for _ in range(random.randrange(5, 15)):
                put("flags/counter", "1")
            if not browser.screenshots:
                browser.refresh_now()
            lines = browser.run("return [...document.querySelectorAll('path.info')].map((p) => p.getAttribute('d'))")
            return time.monotonic() >= until and len(lines) == 6 and all("L" in line for line in lines)
        browser.wait("every chart has a line", drawn)
        browser.inspect("charts")

    def test_Quantile_InterpolatesTheIncreaseOfAllSeries(self):
        def exposition(*counts):
            return "".join(f't_bucket{{op="{op}",le="{bound}"}} {count}\n'
                           for op in "ab" for bound, count in zip(("1e-03", "0.003", "+Inf"), counts))
        self.assertEqual(browser.run("""
            return import("/console/charts.js").then(({ parseMetrics, quantile }) => {
                const [before, now] = [...arguments].map((text) => ({ ms: 0, values: parseMetrics(text) }));
                return [0.1, 0.5, 0.99].map((fraction) => quantile("t", fraction)(now, before));
            })""", exposition(50, 50, 50), exposition(52, 58, 60)), [0.5, 2, 3])

    def test_Cluster_FollowsFailures_UntilThisMemberIsGone(self):
        self.addCleanup(cluster.start)
        browser.click("Cluster")
        browser.find(".tile", "Healthy")
        self.assertIn(cluster.leader().address, browser.find("tbody tr", "Leader").text)
        browser.find("tr", "max-prefix-keys on config/")
        browser.inspect("cluster")

        others = [other for other in cluster.members if other is not member]
        others[0].kill()
        browser.refresh_now()
        browser.find(".tile", "Degraded")
        self.assertIn(others[0].address, browser.find("tr", "Unreachable").text)
        others[1].kill()
        browser.refresh_now()
        browser.find(".tile", "No quorum")
        browser.inspect("no-quorum")
        member.kill()
        browser.refresh_now()
        self.assertEqual(browser.find(".notice a", others[0].name).get_attribute("href"), f"{others[0].url}/#/cluster")
        browser.inspect("member-gone")


class LoginTest(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        for user, role in (("root", "admin"), ("alice", "payments")):
            browser.wait("the cluster supports users", lambda: member.request(
                "POST", "/v1/users", {"name": user, "password": f"{user}-password"}).status < 300)
            if role != "admin":
                call("POST", "/v1/roles", {"name": role})
            call("PUT", f"/v1/users/{user}/roles/{role}")
        for right in ("read", "write", "lock"):
            call("POST", "/v1/roles/payments/rules", {"right": right, "key": "config/payments/", "prefix": True})
        call("POST", "/v1/roles/payments/rules", {"right": "write", "key": "config/payments/frozen", "deny": True})

    def setUp(self):
        load_page()
        super().setUp()
        call("PUT", "/v1/auth", {"enabled": True})
        self.addCleanup(call, "PUT", "/v1/auth", {"enabled": False}, ROOT_LOGIN)
        self.addCleanup(browser.run, "sessionStorage.clear()")

    def log_in(self, user, password=None):
        browser.fill("[name=user]", user)
        browser.fill("[name=password]", (password or f"{user}-password") + Keys.ENTER)

    def token(self):
        return {"Authorization": "Bearer " + browser.run("return sessionStorage.getItem('coord-token')")}

    def test_Administrator_LogsInSeesUsersAndLogsOut(self):
        browser.go("#/access")
        self.log_in("root", "wrong")
        browser.find(".notice", "Wrong user name or password")
        browser.inspect("login")
        self.log_in("root")
        self.assertIn("payments", browser.find("tr", "alice").text)
        browser.find("li", "allow read keys starting with config/payments/")
        browser.find("li", "deny write exactly config/payments/frozen")
        browser.inspect("access")

        def renewed_twice():
            self.requested += browser.requests()
            return self.requested.count(f"{member.url}/v1/login/renew") >= 2
        browser.wait("the token is renewed periodically", renewed_twice)
        browser.driver.refresh()
        browser.find("#account", "root")
        token = self.token()
        browser.click("Log out")
        browser.find("h1", "Log in")
        self.assertEqual(member.request("GET", "/v1/status", headers=token).status, 401)

    def test_RestrictedUser_EditsTheirPrefix_AndKeepsTheEditWhenTheLoginEnds(self):
        browser.go("#/keys")
        self.log_in("alice")
        browser.find(".notice", "Enter a prefix that you may read")
        self.assertNotIn("Access", browser.text("#nav"))
        browser.inspect("not-permitted")
        browser.fill("#prefix", "config/payments/" + Keys.ENTER)
        browser.click("endpoint", ".node")
        browser.click("Edit")
        browser.fill("textarea", "pay-2.internal:443")

        call("POST", "/v1/logout", headers=self.token())
        browser.refresh_now()
        browser.find(".login", "Your login has ended")
        self.log_in("alice")
        save()
        browser.find("summary", "Changed by alice")
        self.assertEqual(get("config/payments/endpoint", headers=ROOT_LOGIN).body, b"pay-2.internal:443")


def main():
    global browser, cluster, member
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="write screenshots of each view here")
    options, rest = parser.parse_known_args()
    if options.screenshots:
        options.screenshots.mkdir(parents=True, exist_ok=True)
    browser = Browser(options.screenshots)
    with browser.driver, Cluster(flags=["--max-prefix-keys", "config/=50", "--token-ttl-ms", "12000"]) as cluster:
        member = cluster.members[0]
        put("config/payments/settings.json", SETTINGS)
        put("config/payments/endpoint", "pay-1.internal:443")
        put_many(["config/search/synonyms", "config/web/theme", "services/api/app-1", "services/api/app-2"])
        if not unittest.main(argv=[sys.argv[0], *rest], exit=False).result.wasSuccessful():
            sys.exit(1)


if __name__ == "__main__":
    main()
