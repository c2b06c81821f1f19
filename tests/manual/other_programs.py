"""Uses the cluster of service/docs/production.md with other people's programs, as that page says.

`tests/manual/run` starts one test of this file after the page's commands, in their directory and their network.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import unittest
import urllib.request
from pathlib import Path

from harness import ROOT, eventually, skip
from pages import Page

PAGE = Page(ROOT, "service/docs/production.md")
ROWS = dict(PAGE.table("client"))
JARS = [Path(f"/usr/share/java/{name}.jar") for name in [
    "zookeeper", "netty-resolver", "netty-codec", "netty-transport-native-unix-common", "commons-cli", "slf4j-nop"]]


def need(*programs):
    for program in programs:
        if shutil.which(program) is None:
            skip(f"needs {program}")


def shell(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True, timeout=90).stdout


class Clients(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        need("curl", "etcdctl", "java")
        if not all(jar.exists() for jar in JARS):
            skip("needs the package libzookeeper-java")
        shell("coordctl role allow billing read,write _coord/zk/")

    def test_EachRow_HasATest(self):
        self.assertEqual(list(ROWS), ["curl", "etcdctl", "kazoo", "ZooKeeper's Java client"])

    def test_Curl_ReadsTheServicesKey(self):
        self.assertEqual(shell(ROWS["curl"]), "blue")

    def test_Etcdctl_ReadsTheServicesKey(self):
        self.assertEqual(shell(ROWS["etcdctl"]), "billing/mode\nblue\n")

    def test_Kazoo_CreatesANode(self):
        try:
            from kazoo.client import KazooClient
        except ImportError:
            skip("needs the package python3-kazoo")
        client = eval(ROWS["kazoo"], {"KazooClient": KazooClient})
        client.start(timeout=30)
        self.addCleanup(client.stop)
        client.create("/kazoo", b"hello")
        self.assertIn("_coord/zk/kazoo", shell("coordctl ls _coord/zk/"))

    def test_JavaClient_CreatesANode(self):
        flags = ROWS["ZooKeeper's Java client"]
        shell(f"java -cp {':'.join(map(str, JARS))} {flags} org.apache.zookeeper.ZooKeeperMain"
              " -server 10.0.0.1:4701 -waitforconnection create /java hello")
        self.assertIn("_coord/zk/java", shell("coordctl ls _coord/zk/"))


class Console(unittest.TestCase):
    def test_Chromium_LogsIn_OnceItTrustsTheCa(self):
        need("certutil")
        sys.path.append(str(ROOT / "tests/console"))
        from browser import FLAGS, Browser, Keys

        FLAGS[:] = [flag.replace("127.0.0.1", "10.0.0.1") for flag in FLAGS]
        os.environ.update(HOME=os.getcwd(), TMPDIR="/run")
        for name in "XDG_CONFIG_HOME", "XDG_DATA_HOME":
            os.environ.pop(name, None)
        [url] = [span for span in PAGE.inline_code() if span.startswith("https://")]
        [trust] = [span for span in PAGE.inline_code() if "certutil " in span]
        browser = Browser()
        with browser.start():
            browser.driver.get(url)
            browser.find("body", "ERR_CERT_AUTHORITY_INVALID")
        shell(trust)
        os.environ["HOME"] += "/browser"
        with browser.start():
            browser.driver.get(url)
            browser.fill("input[name=user]", "alice")
            browser.fill("input[type=password]", Path("alice.password").read_text().strip() + Keys.ENTER)
            browser.find("main", "10.0.0.3:4701")
            browser.go("#/keys?key=billing/mode")
            browser.find("main", "blue")
            holder = self.enterContext(subprocess.Popen(["coordctl", "--login", "billing.pem", "lock", "billing/l"]))
            self.addCleanup(holder.terminate)
            shell("coordctl user grant alice admin && coordctl user revoke-logins billing --keep billing.pem")
            digest = shell("openssl x509 -in billing.pem -outform DER | sha256sum")
            browser.driver.refresh()
            browser.click("Access", "#nav a")
            browser.click("billing", "td a")
            self.assertIn("kept", browser.find("tr", digest[:32]).text)
            browser.find("main", "are revoked")

    def test_CertificateForApple_LastsAtMost825Days(self):
        dates = shell("openssl x509 -in n1.pem -noout -dates").splitlines()
        first, last = (int(shell(f"date +%s -d {shlex.quote(line.partition('=')[2])}")) for line in dates)
        self.assertLessEqual(last - first, 825 * 86400)


class Prometheus(unittest.TestCase):
    def test_Job_ScrapesEveryMember(self):
        need("prometheus", "promtool")
        [job] = [block.text for block in PAGE.blocks if "scrape_configs:" in block.text]
        Path("prometheus.yml").write_text("global: {scrape_interval: 1s}\n"
                                          + job.replace("/usr/share/coord", str(ROOT / "service/packaging")))
        shell("promtool check config prometheus.yml")
        server = self.enterContext(subprocess.Popen([
            "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--log.level=error",
            "--web.listen-address=127.0.0.1:9090"]))
        self.addCleanup(server.kill)

        def values():
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open("http://127.0.0.1:9090/api/v1/query?query=coord_has_leader", timeout=30) as response:
                return [series["value"][1] for series in json.load(response)["data"]["result"]]

        eventually("each member has a leader", lambda: values() == ["1", "1", "1"])


if __name__ == "__main__":
    unittest.main()
