"""The tests of TTLs, of what dialogs announce, and of lists that are long or narrowed. console_test.py runs them."""

import base64
from datetime import datetime, timezone
from urllib.parse import quote

from browser import Keys
from fixture import HOSTILE, ConsoleTest, browser, call, confirm, get, load_page, log_in, member, open_key, put
from fixture import put_many, save, session


def seconds_left(key):
    """Of the key's own TTL; None without one."""
    remaining_ms = get(key, headers={"Accept": "application/json"}).json().get("remaining_ms")
    return remaining_ms and remaining_ms / 1000


class EffectsTest(ConsoleTest):
    def session(self, name, host="app-1"):
        opened = session(name, host)
        self.addCleanup(call, "DELETE", f"/v1/sessions/{opened}")
        return opened


class ExpiryTest(EffectsTest):
    def edit(self, ttl, effect):
        browser.click("Edit")
        browser.fill("[name=ttl]", ttl)
        browser.find(".editor", effect)
        save()

    def test_Editor_SetsShowsKeepsAndRemovesATtl(self):
        browser.go("#/keys?new=1")
        browser.fill(".editor input", "ttl/set")
        browser.fill("[name=ttl]", "soon" + Keys.ENTER)
        browser.find(".editor .notice", "must be a duration")
        browser.fill("[name=ttl]", "2h")
        save()
        self.assertAlmostEqual(seconds_left("ttl/set"), 7200, delta=120)

        browser.click("Edit")
        shown = datetime.fromisoformat(browser.find(".editor time").get_attribute("datetime"))
        self.assertAlmostEqual((shown - datetime.now(timezone.utc)).total_seconds(), 7200, delta=120)
        browser.fill("textarea", "edited")
        browser.inspect("ttl")
        save()
        self.assertAlmostEqual(seconds_left("ttl/set"), 7200, delta=120)
        browser.find(".key .value", "edited")
        self.edit("never", "will never expire")
        self.assertIsNone(seconds_left("ttl/set"))

        put("ttl/leased", "1", f"&lease={self.session('importer')}")
        browser.go("#/keys?key=ttl/leased")
        browser.find(".key dl", "Lease")
        self.edit("1h", "leaves its lease")
        self.assertAlmostEqual(seconds_left("ttl/leased"), 3600, delta=120)

    def test_Ttl_IsNotReportedAsSaved_WhenAnotherWriteStoredTheSameValue(self):
        put("ttl/raced", "up")
        open_key("ttl/raced")
        browser.click("Edit")
        browser.fill("[name=ttl]", "1h")
        put("ttl/raced", "up")
        browser.click("Save")
        browser.click("Overwrite")
        browser.gone(".editor")
        self.assertAlmostEqual(seconds_left("ttl/raced"), 3600, delta=120)

    def test_EqualValue_IsNotReportedAsSaved_WhenAnotherWriteStoredIt(self):
        first = put("ttl/equal", "on", "&ttl=1h")
        browser.go("#/keys?new=1")
        browser.fill(".editor input", "ttl/equal")
        browser.fill("textarea", "on")
        browser.find(".editor", "will never expire")
        browser.click("Save")
        browser.find(".conflict", "already has this value")
        browser.gone(".editor", "will never expire")
        browser.click("Discard mine")

        put("ttl/equal", "off")
        open_key("ttl/equal")
        browser.click(f"Revision {first} ", "summary")
        browser.click("Roll back to")
        browser.find("dialog", "Roll back")
        put("ttl/equal", "on", "&ttl=1h")
        confirm("Roll back")
        browser.find(".key .notice", "already has this value")

    def test_ExpiredKey_ComesBackWithANewTtl_OrIsAnnouncedAsPermanent(self):
        def expire():
            put("ttl/expired", "last", "&ttl=1ms")
            browser.wait("it has expired", lambda: member.request("GET", "/v1/kv/ttl/expired").status == 404)
        first = put("ttl/expired", "first", "&ttl=1h")
        open_key("ttl/expired")
        browser.click("Edit")
        browser.fill("textarea", "mine")
        expire()
        browser.click("Save")
        browser.find(".conflict", "permanent")
        browser.find(".editor", "will never expire")
        browser.inspect("ttl-expired")
        browser.fill("[name=ttl]", "3h")
        browser.click("Create it again")
        browser.gone(".editor")
        self.assertAlmostEqual(seconds_left("ttl/expired"), 3 * 3600, delta=120)

        expire()
        browser.refresh_now()
        browser.find(".key", "does not exist")
        browser.click(f"Revision {first} ", "summary")
        browser.click("Roll back to")
        browser.find("dialog", "will never expire")
        browser.inspect("ttl-roll-back")
        browser.fill("dialog [name=ttl]", "4h")
        confirm("Roll back")
        browser.find(".key dl", "Expires")
        self.assertAlmostEqual(seconds_left("ttl/expired"), 4 * 3600, delta=120)


class EditingUserTest(ConsoleTest):
    def setUp(self):
        self.admin = {"Authorization": "Basic " + base64.b64encode(b"keeper:keeper-password").decode()}
        for user in "keeper", "editor":
            call("POST", "/v1/users", {"name": user, "password": f"{user}-password"})
            self.addCleanup(call, "DELETE", f"/v1/users/{user}")
        call("POST", "/v1/roles", {"name": "editors"})
        self.addCleanup(call, "DELETE", "/v1/roles/editors")
        for right in "read", "write":
            call("POST", "/v1/roles/editors/rules", {"right": right, "key": "owned/", "prefix": True})
        call("PUT", "/v1/users/keeper/roles/admin")
        call("PUT", "/v1/users/editor/roles/editors")
        super().setUp()
        call("PUT", "/v1/auth", {"enabled": True})
        self.addCleanup(load_page)
        self.addCleanup(call, "PUT", "/v1/auth", {"enabled": False}, self.admin)
        self.addCleanup(browser.run, "sessionStorage.clear()")
        browser.go("#/keys")
        log_in("editor")
        browser.find("#account", "editor")

    def test_Key_KeepsAnotherUsersLease_ThroughAnEditAndARollBack(self):
        def stored():
            response = get("owned/leased", headers=self.admin)
            return response.body, response.headers["Coord-Lease"]
        lease = call("POST", "/v1/leases?ttl=10m", headers=self.admin).json()["id"]
        self.addCleanup(call, "DELETE", f"/v1/leases/{lease}", None, self.admin)
        first = put("owned/leased", "first", f"&lease={lease}", headers=self.admin)
        open_key("owned/leased")
        browser.click("Edit")
        browser.fill("textarea", "second")
        save()
        self.assertEqual(stored(), (b"second", lease))
        browser.find("summary", "Changed by editor")
        browser.click(f"Revision {first} ", "summary")
        browser.click("Roll back to")
        browser.find("dialog", "keeps its lease")
        confirm("Roll back")
        browser.find(".key .value", "first")
        browser.find("#toast", "Rolled back")
        self.assertEqual(stored(), (b"first", lease))

    def test_LogOut_AsksBeforeItDiscardsAnEdit(self):
        browser.click("New key")
        browser.fill("textarea", "unsaved")
        browser.click("Log out")
        browser.find("dialog", "unsaved")
        confirm("Cancel")
        self.assertEqual(browser.find("textarea").get_property("value"), "unsaved")
        browser.click("Log out")
        confirm("Log out")
        browser.find("h1", "Log in")


class BreakTest(EffectsTest):
    def claim(self, host, names, **terms):
        holder = self.session("worker", host)
        call("POST", "/v1/locks", {"session": holder, "names": names, "keep_place": True, **terms})
        return holder

    def ask(self, lock, holder):
        browser.go(f"#/locks?lock={quote(lock)}")
        browser.click("Break", f"tr[data-id^='{holder}/'] button")

    def holders(self, lock):
        return [holder["session"] for holder in call("GET", f"/v1/locks/?name={quote(lock)}").json()["holders"]]

    def end_wait(self, holder):
        browser.find(f"tr[data-id^='{holder}/']", "still stopping")
        browser.click("End the wait", f"tr[data-id^='{holder}/'] button")
        browser.inspect("end-wait")
        confirm("End")

    def test_Dialog_AnnouncesAGrant_OnlyIfTheBreakMakesRoom(self):
        for lock, held, wanted in [("effect/shared", {"mode": "shared"}, {}),
                                   ("effect/permits", {"permits": 2}, {"permits": 2, "take": 2})]:
            first, second = (self.claim(host, [lock], **held) for host in ("app-1", "app-2"))
            waiter = self.claim("app-3", [lock], **wanted)
            self.ask(lock, first)
            browser.find("dialog", "1 other holder will keep it. The next in the queue must go on waiting.")
            browser.inspect("break-shared")
            confirm("Break")
            self.end_wait(first)
            self.assertEqual(self.holders(lock), [second])
            browser.gone(".lock tr", "app-1")
            self.ask(lock, second)
            browser.find("dialog", "The next in the queue can take it when this holder has stopped.")
            confirm("Break")
            self.assertEqual(self.holders(lock), [])
            self.end_wait(second)
            self.assertEqual(self.holders(lock), [waiter])

    def test_Dialog_PromisesNoSecondAttempt_AtARunWithoutRetry(self):
        for lock, terms, effect, heirs in [("effect/again", {}, "when this holder has stopped", 1),
                                           ("effect/once", {"no_retry": True}, "It stays undone", 0)]:
            job = f"/v1/jobs/?name={lock}"
            self.addCleanup(call, "DELETE", f"{job}&all")
            callers = [self.session("cron", host) for host in ("app-1", "app-2")]
            for caller in callers:
                call("POST", job, {"session": caller, "id": "1", "keep_place": True, **terms})
            self.ask(lock, callers[0])
            self.assertEqual("next in the queue" in browser.find("dialog", effect).text, heirs > 0)
            confirm("Break")
            self.end_wait(callers[0])
            self.assertEqual(call("GET", job).json()["runs"][0]["attempts"], 1 + heirs)

    def test_Dialog_NamesEveryLockOfTheSet_AndNoOther(self):
        names = ["effect/set", f"other/{HOSTILE}"]
        holder = self.claim("app-1", names, delay="2m30s")
        call("POST", "/v1/locks/effect/apart", {"session": holder})
        self.ask(names[0], holder)
        browser.find("dialog", "Nobody is queued. A delay of 2m30s applies.")
        browser.find("dialog li")
        self.assertEqual(browser.texts("dialog li"), names)
        browser.inspect("break-set")
        confirm("Cancel")
        self.claim("app-2", [names[0], "effect/apart"])
        browser.find(".lock", "1 waiting")
        self.ask(names[0], holder)
        browser.find("dialog", "after a delay of 2m30s, if its other locks are free.")
        confirm("Cancel")


class ListsTest(EffectsTest):
    def run_job(self, name, outcomes, **terms):
        """Makes the runs run-0, run-1 and so on."""
        job, caller = f"/v1/jobs/?name={quote(name)}", self.session("cron", "batch-1")
        self.addCleanup(call, "DELETE", f"{job}&all")
        for number, outcome in enumerate(outcomes):
            run = {"session": caller, "id": f"run-{number}"}
            token = call("POST", job, {**run, **terms}).json()["token"]
            reason = {"reason": f"exit status {number} of /usr/local/bin/export"} if outcome == "failed" else {}
            call("PUT", job, {**run, "token": token, "outcome": outcome, **reason})

    def test_Job_ShowsOlderRunsOnRequest(self):
        self.run_job("export", ["failed"] + 24 * ["done"], expect_every="2m30s")
        browser.go("#/jobs")
        self.assertIn("2m30s", browser.find("tr", "export").text)
        browser.click("export")
        browser.click("Show more")
        self.assertIn("pid 4711", browser.find("tr", "exit status 0").text)
        self.assertEqual(browser.texts("td:first-child"), [f"run-{number}" for number in range(24, -1, -1)])
        browser.gone("button", "Show more")
        browser.inspect("job-older-runs")

    def test_Job_CountsItsOlderIds(self):
        self.run_job("customers", 1002 * ["done"])
        browser.go("#/jobs?job=customers")
        browser.find("main", "2 older ids")

    def test_Cluster_ShowsOrLinksEveryUndoneRun(self):
        self.run_job("a/" + 5 * "a-rather-long-name-", 5 * ["failed"])
        for number in range(6):
            self.run_job(f"b/{number}", ["failed"])
        browser.go("#/cluster")
        browser.find(".failures", "7 jobs in trouble")
        self.assertEqual(browser.texts(".failures li .mono")[:4], ["run-4", "run-3", "run-2", "run-0"])
        browser.inspect("cluster-many-failures")
        browser.click("2 more runs")
        browser.find("tr", "exit status 0")
        browser.go("#/cluster")
        browser.click("2 more jobs")
        browser.find("tr", "b/5")
        browser.inspect("jobs-many-failures")

    def test_Links_OpenOneLock_NotAllThatStartWithItsName(self):
        caller = self.session("cron")
        for job in "billing", "billing-eu":
            token = call("POST", f"/v1/jobs/{job}", {"session": caller, "id": "1"}).json()["token"]
            self.addCleanup(call, "DELETE", f"/v1/jobs/{job}?all")
            self.addCleanup(call, "PUT", f"/v1/jobs/{job}", {"session": caller, "id": "1", "token": token,
                                                             "outcome": "done"})
        call("POST", "/v1/elections/billing", {"session": caller})
        for address, link, place in [("#/jobs?job=billing", "main a[href*='locks']", "Holder"),
                                     (f"#/sessions?id={caller}", "main li a:only-child", "Holder"),
                                     (f"#/sessions?id={caller}", "main li a:not(:only-child)", "Leader")]:
            browser.go(address)
            browser.click("", link)
            browser.find(".lock", place)
            browser.inspect("one-lock")
            self.assertEqual(browser.texts(".lock h3"), ["billing"])

    def test_Search_RunsAgain_WhenItIsSubmittedAgain(self):
        browser.go("#/keys?find=latecomer")
        browser.find(".tree", "No name contains this text")
        put("found/latecomer", "1")
        browser.click("Go")
        browser.find(".node", "found/latecomer")
        browser.find(".tree time")

    def test_Tree_TurnsToTheLinkedKey(self):
        put_many([f"paged/{n:03}" for n in range(150)] + [f"paged/z/{n:03}" for n in range(150)])
        self.addCleanup(call, "DELETE", "/v1/kv/paged/?prefix")
        for key in "z/120", "007":
            browser.go(f"#/keys?prefix=paged/&key=paged/{key}")
            browser.find(".node[aria-current]", key[-3:])
        browser.click("First 100")
        browser.find(".node", "000")

    def test_Sessions_AreFilteredByNameOrHost(self):
        self.session("Mailer", "mail-1")
        self.session(HOSTILE, "web-7")
        browser.go("#/sessions")
        for typed, host in ("mailER", "mail-1"), ("web-7", "web-7"), ("<img", "web-7"):
            browser.fill("#find", typed + Keys.ENTER)
            browser.wait("one session is left", lambda: [host in row for row in browser.texts("tbody tr")] == [True])
        browser.inspect("sessions-filtered")
        browser.fill("#find", "nobody" + Keys.ENTER)
        browser.find(".empty", "contains this text")

    def test_Time_NamesItsZone(self):
        browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kolkata"})
        self.addCleanup(load_page)
        self.addCleanup(browser.driver.execute_cdp_cmd, "Emulation.setTimezoneOverride", {"timezoneId": ""})
        load_page()
        self.assertEqual(browser.run("""return import("/console/format.js").then(
            ({ timestamp }) => timestamp("2030-01-01T20:00:00Z").textContent)"""), "2030-01-02 01:30:00 GMT+5:30")
        call("POST", "/v1/locks/zoned", {"session": self.session("cron")})
        for view in "locks", "cluster":
            browser.go(f"#/{view}")
            browser.find("time", "GMT+5:30")
            browser.inspect(f"zone-{view}")
