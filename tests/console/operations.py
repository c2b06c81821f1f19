"""The tests of JSON, of actions, and of proxies. console_test.py runs them."""

import json
import random
import re
import subprocess
import tempfile
from datetime import datetime, timezone
from pathlib import Path
from urllib.parse import quote

from browser import Keys
from fixture import HOSTILE, ConsoleTest, browser, call, cluster, confirm, get, load_page, member, open_key, put, save
from fixture import session
from harness import ROOT, eventually, free_port
from proxy import Proxy

# What parsing and printing would change: a large number, an exponent, escapes, and numeric and repeated names.
FRAGILE = '{"2":12345678901234567890,"1":[1.0E+2,{},[]],"1":"\\u00e9\\/\u202e",' + json.dumps(HOSTILE) + ':null}'


def expect_downloads():
    folder = Path(tempfile.mkdtemp(dir=cluster.directory))
    browser.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})
    return folder


def request_backup():
    browser.go("#/cluster")
    browser.click("Download a backup")
    browser.inspect("backup")
    confirm("Download")


def download_backup(folder=None):
    """Checks every file that the browser has saved as complete."""
    folder = folder or expect_downloads()
    request_backup()
    for file in browser.wait("the backup is saved", lambda: [f for f in folder.glob("*.backup") if f.stat().st_size]):
        assert b"coord-backup" in file.read_bytes(), f"{file.name} is cut short"
        cluster.coordctl("snapshot", "status", str(file))


class JsonTest(ConsoleTest):
    def test_Value_IsShownAndComparedFormatted_AndSavedAsTyped(self):
        stored = f"\ufeff{FRAGILE}\r\n"
        put("json/fragile", stored)
        open_key("json/fragile")
        browser.find(".json", '{\n  "2": 12345678901234567890,\n  "1": [\n    1.0E+2,\n    {},\n    []\n  ],\n')
        browser.find(".json .string", '"\\u00e9\\/\\u{202e}"')
        browser.click("Show as stored")
        browser.find(".value", FRAGILE[:40])
        browser.click("Show formatted")
        browser.click("Edit")
        browser.press(Keys.CONTROL, Keys.HOME, Keys.NULL)
        browser.run("document.activeElement.setSelectionRange(6, 7)")
        browser.press("9")
        browser.find(".editor", "Valid JSON")
        save()
        stored = stored.replace(":1234", ":9234")
        self.assertEqual(get("json/fragile").body.decode(), stored)
        browser.click("Changed by", "summary")
        self.assertEqual(browser.texts("del, ins"), ['  "2": 12345678901234567890,', '  "2": 92345678901234567890,'])
        browser.inspect("json")

        browser.click("Edit")
        browser.click("Format", ".editor button")
        self.assertIn('\n  "2": 92345678901234567890,\n', browser.find("textarea").get_property("value"))
        browser.click("Compact")
        save()
        self.assertEqual(get("json/fragile").body.decode(), stored)

    def test_Editor_NamesTheMistake_AndAsksBeforeItReplacesJson(self):
        put("json/broken", '{\n  "😀": [1]}')
        open_key("json/broken")
        browser.click("Edit")
        browser.press(Keys.CONTROL, Keys.END, Keys.NULL, ",,oops")
        browser.find(".editor", "Line 2, column 12: expected the end of the text")
        browser.inspect("json-mistake")
        browser.click("Save")
        browser.find("dialog", "Line 2, column 12")
        confirm("Cancel")
        self.assertEqual(get("json/broken").headers["Coord-Version"], "1")
        browser.click("Save")
        confirm("Save anyway")
        browser.find(".key .value", ",,oops")

    def test_Scanner_AgreesWithTheBrowsersParser(self):
        rng = random.Random(1)
        parts = [*'{}[]{}[],,::" \n\t\\-.e+01\x01\xa0', '"a"', '"a":', '"\\u12"', '"\\n"', "true", "nul", "[1]", "{}"]
        texts = ["".join(rng.choices(parts, k=rng.randrange(7))) for _ in range(5000)]
        texts += [FRAGILE[:at] + rng.choice(["", *parts]) + FRAGILE[at + 1:] for at in range(len(FRAGILE))]
        texts += ["[" * 3000 + "]" * 3000, '["' + "\\n" * 500_000 + '"]']
        self.assertEqual(browser.run("""
            const canonical = (text) => { try { return JSON.stringify(JSON.parse(text)); } catch { return null; } };
            return import("/console/json.js").then(({ scan, indented, joined }) => arguments[0].filter((text) => {
                const { tokens, mistake } = scan(text);
                const formatted = !mistake && joined(indented(tokens));
                return canonical(text) !== (mistake ? null : canonical(formatted) ?? "invalid");
            }))""", texts), [])


class ActionsTest(ConsoleTest):
    def test_Group_ShowsOwnersAndMoves_AndBreakEndsAHandOver(self):
        group = "/v1/groups/?name=" + quote(b"indexers/\xff/../" + HOSTILE.encode())
        workers = [session("indexer", f"index-{n}") for n in (1, 2)]
        for worker in workers:
            terms = {"session": worker, "shards": 3, "value": HOSTILE}
            eventually("it joins", lambda: member.request("POST", group, terms).status == 200)
        (moving,) = (str(shard["number"]) for shard in call("GET", group).json()["shards"] if shard["wanted"])
        browser.click("Groups")
        browser.find("td", "1 moving")
        browser.inspect("groups")
        browser.click("indexers/")
        self.assertIn("index-1", browser.find("tr", "Wanted back for").text)
        self.assertEqual(browser.texts(f'[data-id="{workers[0]}"] .shards li'), ["0", "1", "2"])
        self.assertEqual(browser.texts(".shards .wanted"), [moving])
        browser.inspect("group")

        browser.click("Break")
        browser.find("dialog", f"Break shard {moving}?")
        browser.find("dialog", "until the holder has stopped")
        confirm("Break")
        browser.find(".badge", "still stopping")
        browser.click("Break")
        browser.find("dialog", "This ends all waits")
        confirm("Break")
        browser.find(".badge", "Settled")
        self.assertEqual(browser.texts(f'[data-id="{workers[1]}"] .shards li'), [moving])
        for worker in workers:
            call("DELETE", f"/v1/sessions/{worker}")
        browser.refresh_now()
        browser.find("main", "This group has no worker")

    def test_Job_IsNamedAsFailedAndOverdue_WithoutACaller(self):
        job = "/v1/jobs/?name=" + quote(b"billing/\xff" + HOSTILE.encode())
        run = {"session": session("cron", "batch-1"), "id": HOSTILE}
        terms = {**run, "expect_every": "1ms"}
        token = eventually("it starts", lambda: member.request("POST", job, terms).json().get("token"))
        call("PUT", job, {**run, "token": token, "outcome": "failed", "reason": HOSTILE})
        call("DELETE", f"/v1/sessions/{run['session']}")
        browser.click("Cluster")
        self.assertIn("Overdue", browser.find(".failures", "1 job in trouble").text)
        browser.inspect("cluster-failures")
        browser.click("billing/")
        browser.find("th", "Duration")
        browser.click("Jobs")
        self.assertIn("Overdue", browser.find("tr", "Failed").text)
        browser.inspect("jobs")
        browser.click("billing/")
        self.assertIn("failed", browser.find("tr", "batch-1").text)
        browser.inspect("job")
        later = {"session": session("cron", "batch-2"), "id": "later"}
        token = member.request("POST", job, {**later, "expect_every": "0s"}).json()["token"]
        call("PUT", job, {**later, "token": token, "outcome": "done"})
        call("DELETE", f"/v1/sessions/{later['session']}")
        ended = member.request("GET", job).json()["runs"][1]["ended"]
        for page, part in ("Cluster", ".failures"), ("Jobs", "tbody"):
            browser.click(page)
            self.assertEqual(browser.find(part, "1 run undone").text.count(HOSTILE), 3)  # name, id and reason
            browser.find(f'{part} time[datetime="{ended}"]')
        browser.click("billing/")
        call("DELETE", job + "&all")
        browser.refresh_now()
        browser.find("main", "There is no such job")

    def test_Key_WithATtl_ShowsWhenItExpires(self):
        eventually("it is written", lambda: member.request("PUT", "/v1/kv/expiring?ttl=1h", "").status == 200)
        open_key("expiring")
        shown = datetime.fromisoformat(browser.find(".key dl time").get_attribute("datetime"))
        self.assertAlmostEqual((shown - datetime.now(timezone.utc)).total_seconds(), 3600, delta=120)

    def test_Group_NamesItsTroubledShards_AndBreakEndsAWait(self):
        group = "/v1/groups/mailers"
        active, standby, other = (session("mailer", f"mail-{n}") for n in (1, 2, 3))

        def join(worker, worker_id):
            terms = {"session": worker, "shards": 3, "id": worker_id, "return_within": "10m"}
            eventually("it joins", lambda: member.request("POST", group, terms).status == 200)
        join(active, HOSTILE)
        join(standby, HOSTILE)
        shards = call("GET", group).json()["shards"]
        for shard, mark, reason in (shards[0], "failing", HOSTILE), (shards[2], "hung", "in a query"):
            call("PUT", group, {"session": active, "mark": mark, "shard": shard["number"], "token": shard["token"],
                                "reason": reason})
        browser.click("Cluster")
        self.assertIn("1 failing", browser.find(".failures p", "mailers").text)
        browser.click("Groups")
        self.assertIn("1 hung", browser.find("td", "1 failing").text)
        browser.click("mailers")
        self.assertIn(HOSTILE, browser.find('[data-id="0"] td', "Failing for").text)
        self.assertIn("in a query", browser.find('[data-id="2"] td', "Hung for").text)
        self.assertEqual(browser.texts(".shards .troubled"), ["0", "2"])
        self.assertIn(HOSTILE, browser.find(f'[data-id="{standby}"] td', "standby").text)
        self.assertNotIn("standby", browser.text(f'[data-id="{active}"]'))
        browser.inspect("group-failing")

        for worker in standby, active:
            call("DELETE", f"/v1/sessions/{worker}")
        join(other, "mail-3")
        browser.find(".badge", "3 waiting")
        self.assertIn(HOSTILE, browser.find('tr[data-id="1"]', "more for its worker").text)
        browser.inspect("group-waiting")
        for shard, state in enumerate(["2 waiting", "1 waiting", "Settled"]):
            browser.click("Break", f'[data-id="{shard}"] button')
            confirm("Break")
            browser.find(".badge", state)
        self.assertEqual(browser.texts(f'[data-id="{other}"] .shards li'), ["0", "1", "2"])
        call("DELETE", f"/v1/sessions/{other}")
        for shard in range(3):  # otherwise the group stays in the list of other tests
            call("DELETE", f"{group}?break&skip_delay&shard={shard}")

    def test_Break_HitsOnlyTheHolderThatWasShown_AndEndKillsASession(self):
        name = b"act/\xff/../" + HOSTILE.encode()
        lock = f"/v1/locks/?name={quote(name)}"
        first, second, third = (session(HOSTILE, f"act-{n}") for n in (1, 2, 3))
        for holder in (first, second, third):
            call("POST", lock, {"session": holder, "keep_place": True})
        browser.go("#/locks?prefix=act/")
        browser.click("Break")
        browser.find("dialog", "act-1")
        call("DELETE", f"{lock}&session={first}")
        browser.click("Break", "dialog button")
        browser.find("dialog .notice")
        browser.inspect("break")
        confirm("Cancel")
        browser.find(".lock", "1 waiting")
        browser.click("Break")
        browser.find("dialog", "act-2")
        confirm("Break")
        call("DELETE", f"/v1/sessions/{second}")
        self.assertEqual([holder["session"] for holder in call("GET", lock).json()["holders"]], [third])

        browser.go(f"#/sessions?id={third}")
        browser.click("End", "button")
        browser.find("dialog", "breaks 1 lock")
        browser.find("dialog", "until the holder has stopped")
        browser.inspect("end-session")
        browser.press(Keys.ENTER)  # Cancel has the focus.
        browser.gone("dialog")
        call("GET", lock)
        browser.click("End", "button")
        confirm("End")
        browser.find("main", "No such session")
        (former,) = call("GET", lock).json()["delayed"]
        self.assertEqual((former["session"], former["stopping"]), (third, True))
        call("DELETE", f"{lock}&break&skip_delay&token={former['token']}")
        call("DELETE", f"/v1/sessions/{first}")

    def test_Leader_MovesToTheChosenMember_AndThatIsAnEvent(self):
        target = cluster.follower()
        browser.go("#/cluster")
        browser.refresh_now()
        browser.find("#health", "Healthy")
        browser.click("Move the leader")
        browser.find("dialog select").send_keys(target.name)
        browser.inspect("move-leader")
        confirm("Move")
        self.assertIs(cluster.leader(), target)
        browser.go("#/events?of=cluster")
        browser.find(".timeline li:first-child", f"{target.name} leads")
        browser.inspect("cluster-events")

    def test_Clients_OfAnotherMemberAreShown_AndClosed(self):
        other, key = cluster.members[1], f"hot/{HOSTILE}"
        streams = []
        for agent in ("<b>first", "<b>second"):
            connection = other.connect()
            self.addCleanup(connection.close)
            connection.request("GET", f"/v1/kv/?key={quote(key)}",
                               headers={"Accept": "text/event-stream", "User-Agent": agent})
            streams.append(connection.getresponse())
        browser.go("#/clients")

        def is_hot():
            for _ in range(10):
                put(key, "1", at=other)
            browser.refresh_now()
            return key in browser.text("[data-id='Keys']") and key in browser.text("[data-id='Clients on keys']")
        browser.wait("top shows the key", is_hot)
        browser.inspect("top")
        for part, agent, stream in zip(("Watches", "Connections"), ("<b>first", "<b>second"), streams):
            browser.click(part, ".switcher a")
            row = browser.find("tr:has(button)", agent)
            self.assertIn(f"on {other.name}", row.text)
            browser.inspect(part.lower())
            row.find_element("css selector", "button").click()
            self.assertEqual("does not resume" in browser.find("dialog", agent).text, part == "Watches")
            browser.inspect(f"close-{part.lower()}")
            confirm("Close watch" if part == "Watches" else "Close connection")
            browser.gone("tr", agent)
            while stream.fp.read1(65536) and part == "Connections":
                pass  # until the member has closed the socket
        browser.fill("#host", "192.0.2.1" + Keys.ENTER)
        browser.find(".empty", "None")

    def test_Setting_IsRefusedSetAndUnset(self):
        def in_force():
            settings = call("GET", "/v1/config").json()["settings"]
            return next(setting["cluster"] for setting in settings if setting["name"] == "max-prefix-keys")
        row, value = "tr[data-id='max-prefix-keys']", "<img/src>\"'&amp;/=7"
        browser.go("#/settings")
        browser.click("Set", f"{row} button")
        browser.fill("dialog input", "many" + Keys.ENTER)
        browser.find("dialog .notice", "many")
        browser.inspect("set")
        browser.fill("dialog input", value + Keys.ENTER)
        self.assertIn(value, browser.find(row, "The cluster").text)
        self.assertEqual(in_force(), value)
        browser.inspect("settings")
        browser.click("Unset", f"{row} button")
        browser.find("dialog", "config/=50")
        confirm("Unset")
        browser.find(row, "Each member")
        self.assertIsNone(in_force())
        browser.go("#/events?of=cluster")
        browser.find(".timeline", "<img/src>")
        browser.inspect("hostile-timeline")

    def test_Setting_IsNotOverwritten_WhenItChangesBehindTheDialog(self):
        row, setting = "tr[data-id='max-user-leases']", "/v1/config/max-user-leases"
        self.addCleanup(call, "DELETE", setting)
        browser.go("#/settings")
        for verb, theirs in ("Set", "ann=1"), ("Set", "bob=2"), ("Unset", "eve=3"):
            browser.click(verb, f"{row} button")
            call("PUT", setting, {"value": theirs})
            if verb == "Set":
                browser.fill("dialog input", "mine=9")
            browser.click(verb, "dialog button")
            browser.find("dialog .notice", "changed meanwhile")
            confirm("Cancel")
            browser.find(row, theirs)


class ProxyTest(ConsoleTest):
    def start_nginx(self, location):
        folder, port = Path(tempfile.mkdtemp(dir=cluster.directory)), free_port()
        paths = "".join(f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "conf").write_text(f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off;"
                                     f"{paths} server {{ listen 127.0.0.1:{port}; {location} }} }}")
        nginx = self.enterContext(subprocess.Popen(["/usr/sbin/nginx", "-p", folder, "-c", "conf", "-e", "log"]))
        self.addCleanup(nginx.kill)
        eventually("nginx listens", (folder / "pid").exists)
        return f"http://127.0.0.1:{port}/coord"

    def test_Console_WorksUnderAPath_AlsoIfTheHostLosesItsPort(self):
        manual = re.search(r"^location /coord/.*?^}", (ROOT / "service/docs/console.md").read_text(), re.M | re.S)[0]
        manual = manual.replace("127.0.0.1:4701", member.address)
        for location in (manual, manual.replace("$http_host", "$host; proxy_set_header X-Forwarded-Host $http_host")):
            url = self.start_nginx(location)
            self.roots += (f"{url}/",)
            put("proxied", "old")
            load_page(url)
            open_key("proxied")
            browser.click("Edit")
            browser.fill("textarea", url)
            save()
            browser.go("#/events?prefix=proxied")
            browser.find(".events td", url)
            put("proxied", f"{url} live")
            browser.find(".events td", f"{url} live")
            download_backup()
        load_page()

    def test_Backup_ThatIsCutShort_IsNotSaved(self):
        proxy = Proxy(member)
        self.addCleanup(proxy.close)
        proxy.cut_responses_at = b"coord-backup"
        self.roots += (f"http://{proxy.address}/",)
        folder = expect_downloads()
        load_page(f"http://{proxy.address}")
        request_backup()
        eventually("the download is cut", lambda: proxy.cuts)
        load_page()
        download_backup(folder)
