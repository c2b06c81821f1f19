"""The values for teams in containers.md: real members and the Job run with the settings and files of the chart."""

import base64
import json
import re
import shutil
import subprocess
import unittest

import yaml
from chart_test import DEADLINE, generated_files, render
from harness import BIN, ENVIRONMENT, FOUNDING, ROOT, STEADY, Cluster, eventually, skip

EXAMPLE = re.search(r"## Teams.*?```yaml\n(.*?)```", (ROOT / "service/docs/containers.md").read_text(), re.DOTALL)[1]


class Teams(unittest.TestCase):
    def setUp(self):
        if not shutil.which("helm"):
            skip("needs helm")
        self.cluster = Cluster(3)
        self.addCleanup(self.cluster.close)
        self.folder = self.cluster.directory
        for ca, subjects in ("ours", "--member=members=127.0.0.1"), ("theirs", "--user=job"):
            self.cluster.coordctl("cert", "init", f"{self.folder}/{ca}")
            self.cluster.coordctl("cert", "issue", f"{self.folder}/{ca}", subjects, "--user=reports")
        modulus = base64.urlsafe_b64encode(b"\xff" * 258).decode()
        self.stored = {  # Secrets and ConfigMaps
            "tls": self.pair("ours/members") | {"ca.crt": (self.folder / "ours/ca.crt").read_text()},
            "job": self.pair("theirs/job"), "admin": {"password": "the password"},
            "spire-bundle": {"bundle.crt": (self.folder / "theirs/ca.crt").read_text()},
            "issuer-keys": {"jwks.json": json.dumps({"keys": [{"kty": "RSA", "e": "AQAB", "n": modulus}]})}}
        self.values = DEADLINE | yaml.safe_load(EXAMPLE)
        self.values["settings"] = {"tls-client-certs": "required"}
        issuer, = self.values["auth"]["issuers"]  # service_accounts_test.py has the refresh
        self.values["auth"]["issuers"] = [{"name": issuer["name"],
                                           "keys": {"configMap": "issuer-keys", "key": "jwks.json"}}]
        self.values["tls"]["secret"] = "tls"
        self.values["auth"] |= {"secret": "admin", "certificate": "job"}

    def pair(self, name):
        return {f"tls.{kind}": (self.folder / f"{name}.{kind}").read_text() for kind in ("crt", "key")}

    def mount(self, kind):
        """Writes the volumes of that object's pod to a folder. Returns its arguments and variables."""
        objects = render(self.values)
        stored = {each["metadata"]["name"]: each["data"] for each in objects["all"] if "data" in each} | self.stored
        pod = objects[kind]["spec"]["template"]["spec"]
        container = json.loads(json.dumps(pod["containers"][0]).replace("/etc/coord", f"{self.folder}/{kind}"))
        folders = {each["name"]: self.folder / each["mountPath"] for each in container["volumeMounts"]}
        for volume in pod["volumes"]:
            folders[volume["name"]].mkdir(parents=True, exist_ok=True)
            for source in volume.get("projected", {"sources": [volume]})["sources"]:
                source = source.get("secret") or source["configMap"]
                data = stored[source.get("secretName") or source["name"]]
                for item in source.get("items", [{"key": key, "path": key} for key in data]):
                    (folders[volume["name"]] / item["path"]).write_text(data[item["key"]])
        return container.get("args"), {each["name"]: each.get("value") for each in container["env"]}

    def put(self, ca):
        return subprocess.run(
            [BIN / "coordctl", "--endpoints", self.cluster.endpoints, "--timeout=20s", "--tls-ca=ours/ca.crt",
             f"--tls-cert={ca}/reports.crt", f"--tls-key={ca}/reports.key", "put", "reports/a", "b"],
            cwd=self.folder, env=ENVIRONMENT, capture_output=True).returncode == 0

    def start(self):
        settings = {name: value for name, value in self.mount("StatefulSet")[1].items()
                    if re.search("TLS|JWT|ADMIN", name)}
        (self.folder / "cluster.conf").write_text(f"{FOUNDING}members = {self.cluster.member_list}\n")
        for member in self.cluster.members:
            member.flags = [*STEADY, f"--cluster-file={self.folder}/cluster.conf"]
            member.environment |= settings
            member.start()

    def as_job(self, *command):
        arguments, variables = self.mount("Job")
        eventually("it succeeds", lambda: self.cluster.coordctl(
            *(command or arguments), environment=variables, check=False).returncode == 0, 90)

    def test_generated_credentials_serve_the_members_and_the_job(self):
        self.values = DEADLINE | {"auth": {"rights": self.values["auth"]["rights"]}}
        self.stored["prod-coord-credentials"] = generated_files(render(self.values))
        self.start()
        self.as_job()
        self.assertIn("reports", self.cluster.coordctl(f"--login={self.folder}/Job/root.pem", "user", "list").stdout)
        anonymous = self.cluster.coordctl(f"--tls-ca={self.folder}/Job/ca.crt", "get", "a", check=False)
        self.assertIn("not logged in", anonymous.stderr)

        # As through a forwarded port: further login files must still name the Service.
        for name in "root.pem", "ca.crt", "ca.key":
            (self.folder / name).write_text(self.stored["prod-coord-credentials"][name])
        environment = ENVIRONMENT | {"COORDCTL_LOGIN": "root.pem", "COORDCTL_ENDPOINTS": self.cluster.endpoints}
        for command in ("user add billing --login billing.pem", "cert issue . --user reports --login reports.pem",
                        f"--endpoints {self.cluster.endpoints} --login reports.pem put reports/a b"):
            subprocess.run([BIN / "coordctl", "--timeout=30s", *command.split()], cwd=self.folder, env=environment,
                           check=True)
        for name in "billing.pem", "reports.pem":
            self.assertIn("endpoints = prod-coord.apps.svc.cluster.local:4701\n", (self.folder / name).read_text())

    def test_rights_follow_the_values_and_only_the_clients_ca_logs_in(self):
        self.start()
        self.as_job()
        self.assertEqual((self.put("theirs"), self.put("ours")), (True, False))
        self.values["auth"]["rights"] = "{quotas: [], roles: {}, users: {root: {roles: admin}}}"
        self.as_job()
        self.assertFalse(self.put("theirs"))

        member = self.cluster.members[-1]
        member.kill()  # its replacement must join without the clients' CA
        shutil.rmtree(member.data)
        member.start()
        self.as_job("health", "--strict")

    def test_files_given_as_text_are_mounted_and_restart_no_member(self):
        rendered = []
        for end in "", "\r\n":
            texts = [self.stored["spire-bundle"]["bundle.crt"] + end, self.stored["issuer-keys"]["jwks.json"] + end]
            self.values["tls"]["clientCa"], self.values["auth"]["issuers"][0]["keys"] = texts
            self.values["auth"]["rights"] += end
            settings = self.mount("StatefulSet")[1]
            paths = settings["COORD_TLS_CA"], settings["COORD_JWT_ISSUERS"].split("=")[1]
            self.assertEqual([(self.folder / path).read_bytes().decode() for path in paths], texts)
            rendered.append(render(self.values))
        self.assertEqual(*(each["StatefulSet"] for each in rendered))
        self.assertNotEqual(*(each["Job"]["metadata"]["name"] for each in rendered))


if __name__ == "__main__":
    unittest.main()
