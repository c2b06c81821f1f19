#!/usr/bin/python3
"""Uses the console in a browser, against three members. Other arguments go to unittest."""

import argparse
import random
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

from browser import TELEPHONE, Keys
from effects import BreakTest, EditingUserTest, ExpiryTest, ListsTest  # noqa: F401
from fixture import (HOSTILE, ROOT_LOGIN, SETTINGS, ConsoleTest, browser, call, cluster, confirm, get, load_page,
                     log_in, member, open_key, put, put_many, running, save, session)
from health import CausesTest, HealthTest  # noqa: F401
from operations import ActionsTest, JsonTest, ProxyTest, download_backup  # noqa: F401 (unittest finds the classes here)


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
        self.assertEqual((browser.focused(), focused.text.split()[0]), (focused, "settings.json"))

        browser.go("#/keys?key=config/payments/settings.json")
        browser.find(".node", "services/")
        browser.click("Changed by deployer", "summary")
        self.assertEqual(browser.texts(".diff del, .diff ins"), ['  "timeout_ms": 800,', '  "timeout_ms": 1200,'])
        browser.inspect("keys")
        browser.resize(*TELEPHONE)
        browser.click("All keys")
        browser.find(".tree")
        self.assertEqual(browser.focused().text.split()[0], "settings.json")
        browser.inspect("tree")

    def test_Tree_ShowsEveryEntryOnce_WhenAFolderHasSeveralPages(self):
        names = [f"{n:03}/" if n % 3 == 0 else f"{n:03}" for n in range(230)]
        put_many([f"jobs/{name}{leaf}" for name in names for leaf in ("abc" if name.endswith("/") else [""])])
        browser.go("#/keys?prefix=jobs/")
        shown = []
        for first in (0, 100, 200):
            if first:
                browser.click("Next 100")
            browser.find(".node .mono", names[first])
            shown += browser.texts(".node .mono")
        self.assertEqual(shown, names)
        self.assertIn("3 keys, 33 B", browser.wait("it is measured", lambda: browser.texts(".node:has(.usage)"))[1])
        browser.click("Previous 100")
        browser.find(".node", "199")
        self.assertEqual(browser.focused().text.split()[0], "100")

    def test_Search_FindsAnyPartOfAName_PageByPage(self):
        keys = [f"tenants/{n:03}/DB-password" for n in range(130)] + [f"tenants/{HOSTILE}/db-Password\u202e"]
        put_many(keys + ["tenants/db/password"])
        browser.go("#/keys")
        browser.fill("#find", "b-PASS" + Keys.ENTER)
        browser.click("Show more")
        browser.click(HOSTILE, ".node")
        self.assertEqual(browser.texts(".node .mono"), [key.replace("\u202e", "\\u{202e}") for key in keys])
        browser.find(".key h2", HOSTILE)
        browser.inspect("search")
        browser.click("Delete", ".key button")
        confirm("Delete")
        browser.gone(".node", HOSTILE)
        browser.fill("#prefix", "config/" + Keys.ENTER)
        browser.find(".tree", "No name contains this text")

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

    def test_Locks_ShowPastHolders_AndHowEachHoldEnded(self):
        name, holder = f"past/{HOSTILE}", session(HOSTILE, "app-9", 4709)
        lock, election = (f"/v1/{kind}/?name={quote(name)}" for kind in ("locks", "elections"))
        for number in range(45):
            token = call("POST", lock, {"session": holder}).json()["token"]
            call("DELETE", f"{lock}&token={token}&{'break&skip_delay' if number == 0 else f'session={holder}'}")
        call("POST", election, {"session": holder, "value": HOSTILE})
        token = call("POST", lock, {"session": holder}).json()["token"]
        browser.go("#/locks?prefix=past/")
        browser.click("History", ".lock a")
        browser.find(".card", "Past holders")
        browser.find("footer", "The history reaches back to")
        call("DELETE", f"/v1/sessions/{holder}", headers={"User-Agent": "janitor"})
        browser.refresh_now()
        row = browser.find("tr", "revoked").text
        for part in HOSTILE, "app-9, pid 4709", str(token), "janitor (127.0.0.1)":
            self.assertIn(part, row)
        self.assertNotIn("broken", browser.text("main"))
        browser.inspect("past-holders")
        while "Show more" in browser.text("main"):
            shown = len(browser.texts("tbody tr"))
            browser.click("Show more")
            browser.wait("it has grown or ended",
                         lambda: len(browser.texts("tbody tr")) > shown or "Show more" not in browser.text("main"))
        self.assertEqual(browser.texts("td .badge"), ["revoked", *44 * ["released"], "broken"])

        browser.go("#/locks")
        browser.fill("#election", name + Keys.ENTER)
        browser.find(".card", "Past leaders")
        self.assertEqual(browser.find("tr", "revoked").text.count(HOSTILE), 2)
        self.assertEqual(len(browser.texts("tbody tr")), 1)

    def test_Locks_ShowPermitsSetsAndDelays_AndASessionWhatItWaitsFor(self):
        first, second, third = (session("uploader", f"app-{n}", 4700 + n) for n in (1, 2, 3))
        terms = {"permits": 3, "keep_place": True}
        token = call("POST", "/v1/locks/pool/a", {"session": first, "delay": "10m", **terms}).json()["token"]
        call("POST", "/v1/locks/pool/a", {"session": second, "take": 2, **terms})
        call("POST", "/v1/locks", {"session": third, "names": ["pool/a", "pool/b"], **terms})
        call("DELETE", f"/v1/locks/pool/a?break&token={token}")
        browser.go("#/locks?prefix=pool/")
        browser.find(".lock", "2 of 3 permits")
        self.assertIn("app-1", browser.find(".lock tr", "the wait ends in").text)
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
        browser.find(".events header", "Last 200 events")
        self.assertEqual(len(browser.texts(".events tbody tr")), 200)

    def test_Events_OpenOnTheLatestChanges_HoweverFarBack(self):
        # The burst is larger than one step back may read.
        with ThreadPoolExecutor(16) as pool:
            burst = sorted(pool.map(put, ["past/a"] * 850, ["1"] * 850))
            list(pool.map(put, ["elsewhere"] * 1000, ["1"] * 1000))
        revisions = [*burst, put("past/b", "1")]
        browser.go("#/events?prefix=past/")
        browser.find(".events header", "Last 200 events")
        revisions.append(put("past/c", "live"))
        browser.find(".events td", "live")
        self.assertEqual(list(map(int, browser.texts(".events td:nth-child(4)"))), revisions[::-1][:200])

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

    def test_Charts_DrawEveryMembersLoad(self):
        browser.click("Charts")
        browser.find(".legend", "n3")
        until = time.monotonic() + (30 if browser.screenshots else 0)

        def drawn():
            for _ in range(random.randrange(5, 15)):
                put("flags/counter", "1", at=random.choice(cluster.members))
            if not browser.screenshots:
                browser.refresh_now()
            lines = browser.run("return [...document.querySelectorAll('.chart path')].map((p) => p.getAttribute('d'))")
            return time.monotonic() >= until and len(lines) == 3 * 12 and all("L" in line for line in lines)
        browser.wait("every chart has a line", drawn)
        browser.inspect("charts")

    def test_Quantile_InterpolatesTheIncrease(self):
        before, now = ({"load": {"bounds_us": [1000, 3000], "requests": counts}} for counts in ([50, 0, 0], [52, 6, 2]))
        self.assertEqual(browser.run("""
            return import("/console/charts.js").then(({ quantile }) =>
                [0.1, 0.5, 0.99].map((fraction) => quantile("requests", fraction)(...arguments)))""", now, before),
                         [0.5, 2, 3])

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
        self.assertIn(others[0].address, browser.find("tr", "since 2").text)
        browser.find("tr", call("GET", f"/v1/members/{others[0].name}").json()["down_reason"][:10])
        browser.find("#health", "Degraded")
        browser.find(".timeline .warn", "lost")
        browser.inspect("degraded")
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
        for rule in ({"right": "write", "key": "config/payments/frozen", "deny": True},
                     {"right": "read", "key": "config/payments/secret/", "prefix": True, "deny": True},
                     {"right": "read", "key": "config/web/theme"}, {"right": "lock", "key": "nightly"},
                     {"right": "read", "key": f"odd/{HOSTILE}", "prefix": True}):
            call("POST", "/v1/roles/payments/rules", rule)
        put_many(["config/payments/frozen", "config/payments/secret/theme", "config/payments/theme"])

    def setUp(self):
        load_page()
        super().setUp()
        call("PUT", "/v1/auth", {"enabled": True})
        self.addCleanup(call, "PUT", "/v1/auth", {"enabled": False}, ROOT_LOGIN)
        self.addCleanup(browser.run, "sessionStorage.clear()")

    def token(self):
        return {"Authorization": "Bearer " + browser.run("return sessionStorage.getItem('coord-token')")}

    def test_Administrator_LogsInSeesUsersAndLogsOut(self):
        browser.go("#/access")
        log_in("root", "wrong")
        browser.find(".notice", "Wrong user name or password")
        browser.inspect("login")
        log_in("root")
        self.assertIn("payments", browser.find("tr", "alice").text)
        browser.find("li", "allow read keys starting with config/payments/")
        browser.find("li", "deny write exactly config/payments/frozen")
        browser.inspect("access")
        browser.click("alice", "td a")
        browser.find("main", "No certificate of this user")
        browser.inspect("logins")

        def renewed_twice():
            self.requested += browser.requests()
            return self.requested.count(f"{member.url}/v1/login/renew") >= 2
        browser.wait("the token is renewed periodically", renewed_twice)
        browser.driver.refresh()
        browser.find("#account", "root")
        download_backup()
        token = self.token()
        browser.click("Log out")
        browser.find("h1", "Log in")
        self.assertEqual(member.request("GET", "/v1/status", headers=token).status, 401)

    def test_RestrictedUser_SeesWhatTheirRulesAllow_AndIsOfferedNothingElse(self):
        browser.go("#/keys?key=config/payments/frozen")
        log_in("alice")
        browser.find(".key", "Read-only")
        browser.click("web/", ".node")
        expected = ["config/", "payments/", "endpoint", "frozen", "settings.json", "theme", "web/", "theme"]
        browser.wait("the tree is complete", lambda: expected == [
            name for name in browser.texts(".node .mono") if name != "api-version"])
        browser.inspect("own-keys")
        browser.fill("#find", "THEME" + Keys.ENTER)
        browser.find(".matches .node")
        self.assertEqual(browser.texts(".node .mono"), ["config/payments/theme", "config/web/theme"])

        own = call("POST", "/v1/sessions?ttl=1m", headers=self.token()).json()["id"]
        for name in ("config/payments/batch", "nightly"):
            call("POST", f"/v1/locks/{name}?session={own}", headers=self.token())
        self.addCleanup(call, "DELETE", f"/v1/sessions/{own}", None, ROOT_LOGIN)
        for view, selector, text in [("Locks", ".lock:nth-child(2)", "alice"), ("Events", ".events td", "frozen"),
                                     ("Clients", "h1", "Your clients"), ("Settings", "td", "max-client-rate"),
                                     ("Access", "li", HOSTILE), ("Cluster", ".timeline", "leader")]:
            browser.click(view, "#nav a")
            browser.find(selector, text)
            browser.inspect(f"own-{view.lower()}")
            self.assertEqual(browser.texts(".notice.bad, .action button, .spread:has(h1) button:not(form *)"), [], view)
            self.assertNotIn("Not permitted", browser.text())

    def test_Password_ShowsTheStatusWithoutAQuorum_AndBecomesATokenAfterwards(self):
        cluster.health = ["health"]  # --strict needs a login
        self.addCleanup(setattr, cluster, "health", ["health", "--strict"])
        self.addCleanup(cluster.start)
        for other in cluster.members[1:]:
            other.kill()
        browser.go("#/cluster")
        log_in("root", "wrong")
        browser.find(".notice", "password is wrong")
        log_in("root")
        browser.find(".tile", "No quorum")
        browser.find(".timeline", "lost")
        self.assertEqual(browser.run("return sessionStorage.length + localStorage.length"), 0)
        cluster.start()
        browser.wait("there is a token", lambda: browser.refresh_now() or browser.run("return sessionStorage.length"))
        call("GET", "/v1/users", headers=self.token())

    def test_RestrictedUser_EditsTheirPrefix_AndKeepsTheEditWhenTheLoginEnds(self):
        browser.go("#/keys")
        log_in("alice")
        browser.click("config/", ".node")
        browser.click("payments/", ".node")
        browser.click("endpoint", ".node")
        browser.click("Edit")
        browser.fill("textarea", "pay-2.internal:443")

        call("POST", "/v1/logout", headers=self.token())
        browser.refresh_now()
        browser.find(".login", "Your login has ended")
        log_in("alice")
        save()
        browser.find("summary", "Changed by alice")
        self.assertEqual(get("config/payments/endpoint", headers=ROOT_LOGIN).body, b"pay-2.internal:443")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="write screenshots of each view here")
    options, rest = parser.parse_known_args()
    if options.screenshots:
        options.screenshots.mkdir(parents=True, exist_ok=True)
    browser.screenshots = options.screenshots
    with running():
        if not unittest.main(argv=[sys.argv[0], *rest], exit=False).result.wasSuccessful():
            sys.exit(1)


if __name__ == "__main__":
    main()
