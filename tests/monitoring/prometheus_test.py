"""A real Prometheus scrapes two clusters and runs the queries of the dashboard and of the alert rules.

The cluster "coord" is scraped on its client ports. "coord-secure" has TLS and --listen-metrics.
"""

import contextlib
import json
import re
import shutil
import ssl
import subprocess
import unittest
import urllib.parse
import urllib.request

from harness import BIN, ENVIRONMENT, ROOT, Cluster, eventually, free_port, skip

FILES = ROOT / "service/packaging/monitoring"
# Quotes, a backslash, a letter beyond ASCII, and a byte that is not UTF-8.
AWKWARD_PREFIX = 'a"b\\cü\udcff/'
VARIABLES = {"$job": "coord-secure", "$instance": ".*", "$__rate_interval": "5m", "$__range": "1h"}
LOCAL = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def fetch(address, target):
    with LOCAL.open(f"http://{address}{target}", timeout=30) as response:
        return response.read()


def promtool(*arguments, stdin=b""):
    done = subprocess.run(["promtool", *arguments], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout.decode()


def secure(cluster):
    """Turns on TLS and the metrics port. Returns the addresses of the latter."""
    files = cluster.directory / "tls"
    cluster.coordctl("cert", "init", str(files))
    cluster.ctl_flags = ["--tls-ca", str(files / "ca.crt")]
    addresses = []
    for member in cluster.members:
        cluster.coordctl("cert", "issue", str(files), "--member", member.name, "--host", "127.0.0.1")
        addresses.append(f"127.0.0.1:{free_port()}")
        member.flags += ["--listen-metrics", addresses[-1], "--tls-ca", files / "ca.crt",
                         "--tls-cert", files / f"{member.name}.crt", "--tls-key", files / f"{member.name}.key"]
    return addresses


class Prometheus(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        plain = cls.enterClassContext(contextlib.closing(Cluster(flags=["--max-prefix-keys", f"{AWKWARD_PREFIX}=7"])))
        cls.secure = cls.enterClassContext(contextlib.closing(
            Cluster(flags=["--max-prefix-keys", "few/=1", "--io-threads", "1"])))
        cls.targets = {"coord": [member.address for member in plain.members], "coord-secure": secure(cls.secure)}
        config = plain.directory / "prometheus.yml"
        config.write_text(json.dumps({
            "global": {"scrape_interval": "500ms", "evaluation_interval": "1s"},
            "rule_files": [str(FILES / "alerts.yml")],
            "scrape_configs": [{"job_name": job, "static_configs": [{"targets": targets}]}
                               for job, targets in cls.targets.items()]}))
        cls.address = f"127.0.0.1:{free_port()}"
        # It starts first, because it takes five seconds to find its targets.
        server = cls.enterClassContext(subprocess.Popen(
            ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={plain.directory / 'tsdb'}",
             f"--web.listen-address={cls.address}", "--log.level=error"]))
        cls.addClassCleanup(server.kill)
        plain.start()
        cls.secure.start()
        # A waiting shard, because `coord_shard_trouble` has no series while all shards run.
        member, group = plain.members[0], "/v1/groups/g?shards=1&id=a&return_within=1h&session="
        worker = eventually("a session opens", lambda: member.request("POST", "/v1/sessions?ttl=1h").json().get("id"))
        eventually("it joins", lambda: member.request("POST", group + worker).status == 200)
        job = f"/v1/jobs/j?id=1&session={worker}"  # likewise for `coord_job_trouble`
        eventually("it starts", lambda: member.request("POST", job).status == 200)
        leader = eventually("a session opens", lambda: member.request("POST", "/v1/sessions?ttl=10s").json().get("id"))
        election = f"/v1/elections/e?session={leader}"  # and for `coord_election_leaderless`, after one scrape
        eventually("it leads", lambda: member.request("POST", election).status == 200)
        fetch(member.address, "/metrics")
        eventually("it ends", lambda: member.request("DELETE", f"/v1/sessions/{worker}").status in (200, 404))
        cls.connect_a_user()
        eventually("all members are scraped", lambda: len(cls.query("coord_has_leader == 1")) == 6)

    @classmethod
    def connect_a_user(cls):
        """For `coord_login_expiry_timestamp_seconds`."""
        files = cls.secure.directory / "tls"
        cls.secure.coordctl("user", "add", "app", "--no-password")
        cls.secure.coordctl("cert", "issue", str(files), "--user", "app")
        watcher = cls.enterClassContext(subprocess.Popen(
            [BIN / "coordctl", "--endpoints", cls.secure.endpoints, *cls.secure.ctl_flags, "--tls-cert",
             files / "app.crt", "--tls-key", files / "app.key", "watch", "unused"], env=ENVIRONMENT))
        cls.addClassCleanup(watcher.kill)

    @classmethod
    def api(cls, path, **parameters):
        return json.loads(fetch(cls.address, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]

    @classmethod
    def query(cls, expression):
        return cls.api("query", query=expression)["result"]

    def rules(self):
        return [rule for group in self.api("rules")["groups"] for rule in group["rules"]]

    def assert_selectors_match(self, expression):
        selectors = re.findall(r"\b(?:coord_\w+|process_\w+|up\b)(?:\{[^}]*\})?", expression)
        self.assertTrue(selectors, expression)
        for selector in selectors:
            eventually(f"{selector} matches a series", lambda: self.query(selector))

    def test_Promtool_HasNoFindings_InAnyMembersMetrics(self):
        for address in sum(self.targets.values(), []):
            text = fetch(address, "/metrics")
            self.assertIn(b"\ncoord_build_info{", text)
            self.assertEqual(promtool("check", "metrics", stdin=text), (0, ""))

    def test_Prefix_ArrivesAsText_WhateverItsBytes(self):
        quotas = self.query('coord_quota_limit{job="coord",quota="max-prefix-keys"}')
        self.assertEqual([quota["metric"]["prefix"] for quota in quotas], 3 * [r'a"b\\c\xc3\xbc\xff/'])

    def test_CertificateExpiry_IsTheCertificatesOwn(self):
        shown = subprocess.check_output(["openssl", "x509", "-noout", "-enddate", "-in",
                                         self.secure.directory / "tls/n1.crt"], text=True)
        [series] = self.query('coord_tls_expiry_timestamp_seconds{certificate="client",'
                              f'instance="{self.targets["coord-secure"][0]}"}}')
        self.assertEqual(float(series["value"][1]), ssl.cert_time_to_seconds(shown.strip().removeprefix("notAfter=")))

    def test_DashboardQueries_AllReturnData(self):
        def query_under_load(expression):
            if result := self.query(expression):
                return result
            self.secure.coordctl("put", "few/a", "1")
            self.secure.coordctl("put", "few/b", "1", check=False)  # refused by the quota
            return None

        panels = json.loads((FILES / "dashboard.json").read_text())["panels"]
        expressions = [target["expr"] for panel in panels if panel["type"] != "row" for target in panel["targets"]]
        self.assertGreater(len(expressions), 30)
        for expression in expressions:
            expression = re.sub(r"\$\w+", lambda variable: VARIABLES[variable[0]], expression)
            self.assert_selectors_match(expression)
            eventually(f"{expression} has a result", lambda: query_under_load(expression))

    def test_AlertRules_EvaluateOnRealSeries(self):
        eventually("all rules were evaluated", lambda: {rule["health"] for rule in self.rules()} == {"ok"})
        for rule in self.rules():
            self.assert_selectors_match(rule["query"])

    def test_AlertRules_PassTheirCases_AndEachHasOne(self):
        for arguments in (["check", "rules", "--lint-fatal", FILES / "alerts.yml"],
                          ["test", "rules", FILES / "alerts_test.yml"]):
            code, output = promtool(*arguments)
            self.assertEqual(code, 0, output)
        tested = re.findall(r"""labels: '\{alertname="(\w+)""", (FILES / "alerts_test.yml").read_text())
        self.assertEqual({rule["name"] for rule in self.rules()}, set(tested))


if __name__ == "__main__":
    if not (shutil.which("prometheus") and shutil.which("promtool")):
        skip("the package prometheus is not installed")
    unittest.main()
