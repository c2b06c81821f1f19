"""What the chart renders and refuses, and the Compose file's configuration. Nothing here needs a cluster."""

import base64
import datetime
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import yaml
from harness import BIN, ROOT, skip

os.environ.update(PATH=f"{ROOT}/build/tools/bin:{os.environ['PATH']}", KUBECONFIG=os.devnull)
PACKAGING = ROOT / "service/packaging"
DEADLINE = {"foundBefore": "2027-01-05T10:00:00Z"}
OPEN = {"settings": {"insecure": True}}
NAMED = {"tls": {"secret": "tls"}, "auth": {"secret": "admin"}}
EVERYTHING = DEADLINE | NAMED | {
    "spread": "required", "zookeeper": True,
    "backup": {"schedule": "@daily", "secret": "backup", "upload": {"image": "uploader"}},
    "restore": {"file": "a.backup", "volume": {"nfs": {"server": "files", "path": "/"}}},
    "monitoring": {"serviceMonitor": True, "alerts": True, "labels": {"release": "prometheus"}}}


class Refused(Exception):
    pass


def render(values, found=(), flags=(), release="prod"):
    """The objects by kind, and under "all". `found` stands for an API server's objects, and None for no server."""
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(PACKAGING / "chart", Path(folder) / "chart")
        if found is not None:
            answers = {"ConfigMap": {"items": [each for each in found if each["kind"] == "ConfigMap"]},
                       "Secret": next((each for each in found if each["kind"] == "Secret"), {})}
            for kind, answer in answers.items():
                (chart / f"{kind}.json").write_text(json.dumps(answer))
            for file in (chart / "templates").iterdir():
                file.write_text(re.sub(r'lookup "v1" "(\w+)" .Release.Namespace (""|\$name)',
                                       r'.Files.Get "\1.json" | fromJson', file.read_text()))
        done = subprocess.run(["helm", "template", release, chart, "--namespace=apps", "--values=-", *flags],
                              input=json.dumps(values), capture_output=True, text=True)
    if done.returncode != 0:
        raise Refused(done.stderr)
    objects = [each for each in yaml.safe_load_all(done.stdout) if each]
    return {each["kind"]: each for each in objects} | {"all": objects}


def upgrade(before, values):
    return render(values, before["all"], ["--is-upgrade"])


def settings(objects):
    variables = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["env"]
    return {each["name"]: each.get("value", "$(COORD_NAME)").replace("$(COORD_NAME)", "prod-coord-0")
            for each in variables}


def generated_files(objects):
    return {name: base64.b64decode(data).decode() for name, data in objects["Secret"]["data"].items()}


def cluster_file(objects):
    return dict(line.split(" = ") for line in objects["ConfigMap"]["data"]["cluster.conf"].splitlines())


class Chart(unittest.TestCase):
    def test_lint_passes(self):
        for values in (DEADLINE | OPEN, EVERYTHING):
            subprocess.run(["helm", "lint", "--strict", "--quiet", PACKAGING / "chart", "--values=-"],
                           input=json.dumps(values), text=True, check=True)

    def test_deadline_is_set_at_install_and_never_renewed(self):
        installed = render({}, found=[{"kind": "ConfigMap", "metadata": {"name": "another"}}])
        ahead = (datetime.datetime.fromisoformat(cluster_file(installed)["found-before"])
                 - datetime.datetime.now(datetime.UTC))
        self.assertAlmostEqual(ahead.total_seconds(), 3600, delta=300)
        self.assertEqual(cluster_file(upgrade(installed, DEADLINE))["found-before"], DEADLINE["foundBefore"])
        self.assertEqual(cluster_file(upgrade(render(DEADLINE), {}))["found-before"], DEADLINE["foundBefore"])
        self.assertRaisesRegex(Refused, "set foundBefore", render, NAMED, None)
        self.assertRaisesRegex(Refused, "set foundBefore", render, NAMED, [], ["--is-upgrade"])

    def test_credentials_are_generated_once_and_kept(self):
        installed = render({})
        self.assertNotIn("Secret", render({}, flags=["--no-hooks"]))
        for later in upgrade(installed, {"members": 5}), render({}, [installed["Secret"]]):
            self.assertNotIn("Secret", later)
        self.assertNotEqual(render({})["Secret"]["data"]["ca.key"], installed["Secret"]["data"]["ca.key"])
        self.assertRaisesRegex(Refused, "create it again", upgrade, {"all": [installed["ConfigMap"]]}, {})

    def test_kept_credentials_for_other_names_are_refused(self):
        installed, message = render({}), "certificates for root at prod-coord.apps.svc.cluster.local"
        for values in {"clusterDomain": "corp.example"}, {"auth": {"admin": "ada"}}:
            self.assertRaisesRegex(Refused, message, upgrade, installed, values)
            self.assertRaisesRegex(Refused, message, render, values, [installed["Secret"]])

    def test_generated_login_file_has_the_usual_form(self):
        login = generated_files(render({"auth": {"admin": "ada"}}))["root.pem"]
        self.assertEqual(login.splitlines()[0], "endpoints = prod-coord.apps.svc.cluster.local:4701")
        self.assertEqual(re.findall("-BEGIN (.*?)-", login), ["PRIVATE KEY", "CERTIFICATE", "CERTIFICATE"])
        key, certificate = (subprocess.check_output(["openssl", *command.split()], input=login, text=True)
                            for command in ("pkey -pubout", "x509 -noout -pubkey -subject -nameopt=RFC2253"))
        self.assertEqual(certificate, key + "subject=CN=ada\n")

    def test_coordctl_renews_the_generated_login_file(self):
        files = generated_files(render({}))
        with tempfile.TemporaryDirectory() as folder:
            for name, text in files.items():
                Path(folder, name).write_text(text)
            subprocess.run([BIN / "coordctl", "cert", "issue", folder, "--renew", "--user", "root"], check=True)
            renewed = Path(folder, "root.pem").read_text()
        self.assertNotEqual(renewed, files["root.pem"])
        self.assertEqual(renewed.splitlines()[0], files["root.pem"].splitlines()[0])

    def test_no_pod_gets_the_cas_key_and_only_jobs_get_the_login_file(self):
        objects = render({"auth": {"rights": "{}"},
                          "backup": EVERYTHING["backup"] | {"archive": {"volume": {"nfs": {}}}}})

        def mounted(value):
            if isinstance(value, dict) and "prod-coord-credentials" in value.values():
                return {item["key"] for item in value["items"]}
            parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
            return set().union(*map(mounted, parts))
        self.assertEqual({each["kind"]: keys for each in objects["all"] if (keys := mounted(each.get("spec")))},
                         {"StatefulSet": {"tls.crt", "tls.key", "ca.crt"}, "Job": {"root.pem", "ca.crt"},
                          "CronJob": {"ca.crt"}, "Deployment": {"ca.crt"}})

    def test_without_an_api_server_nothing_is_generated(self):
        for values in {}, {"auth": {"secret": "a"}}, {"settings": {"insecure": "false"}}:
            self.assertRaisesRegex(Refused, "set tls.secret and auth.secret", render, DEADLINE | values, None)
        for values in NAMED, OPEN, {"settings": {"insecure": 1}}, {"settings": {"insecure": "True"}}:
            self.assertNotIn("Secret", render(DEADLINE | values, None))

    def test_upgrade_that_would_lock_clients_out_fails_with_its_step(self):
        before, plain = render(OPEN), {"tls-mode": "off", "peer-tls-mode": "off"}
        for values in {}, {"tls": {"secret": "a"}}, {"settings": plain}:
            self.assertRaisesRegex(Refused, "--set settings.insecure=true", upgrade, before, values)
        self.assertEqual([name for name in settings(upgrade(before, OPEN)) if re.search("TLS|ADMIN|INSECURE", name)],
                         ["COORD_INSECURE"])
        self.assertRaisesRegex(Refused, "settings.peer-tls-mode=off", upgrade, before, {"auth": {"secret": "a"}})
        for values in (NAMED, {"auth": {"secret": "a"}, "settings": plain},
                       {"tls": {"secret": "a"}, "settings": {"tls-client-certs": "required"}},
                       {"tls": {"secret": "a"}, "settings": {"first-admin": "root"}}):
            self.assertNotIn("credentials", json.dumps(upgrade(before, values)))

    def test_scaling_changes_no_pod_and_keeps_a_quorum(self):
        six = render(DEADLINE | {"members": 6})
        four = upgrade(six, {"members": 4})
        self.assertEqual(four["StatefulSet"]["spec"]["template"], six["StatefulSet"]["spec"]["template"])
        self.assertEqual(cluster_file(four)["members"].split(", ")[3:],
                         ["prod-coord-3=prod-coord-3.prod-coord-members.apps.svc.cluster.local:4702"])
        self.assertRaisesRegex(Refused, "shrink to 4 first", upgrade, six, {"members": 3})
        self.assertRaisesRegex(Refused, "of its own", upgrade, six, {"members": 5, "image": {"tag": "next"}})

    def test_learners_are_the_last_pods_and_change_no_other(self):
        before = render(DEADLINE | {"members": 7, "learners": None})
        self.assertNotIn("learner", json.dumps(before["ConfigMap"]["data"]))
        after = upgrade(before, {"members": 3, "learners": 2})
        self.assertEqual(after["StatefulSet"]["spec"], before["StatefulSet"]["spec"] | {"replicas": 5})
        listed = cluster_file(before)["members"].split(", ")
        self.assertEqual([cluster_file(after)[key].split(", ") for key in ("members", "learners")],
                         [listed[:3], listed[3:5]])
        self.assertEqual(after["ConfigMap"]["data"]["learner-endpoints"].split(","),
                         [f"prod-coord-{n}.prod-coord-members.apps.svc.cluster.local:4701" for n in (3, 4)])

    def test_rollout_waits_between_members_on_every_version(self):
        for values, seconds in ({}, 30), ({"minReadySeconds": None}, 30), ({"minReadySeconds": 0}, 0):
            for version, delay in ("1.33.5-gke.1", seconds), ("1.34.0-eks-1", None):
                spec = render(DEADLINE | values, flags=[f"--kube-version={version}"])["StatefulSet"]["spec"]
                probe = spec["template"]["spec"]["containers"][0]["readinessProbe"]
                self.assertEqual((spec["minReadySeconds"], probe.get("initialDelaySeconds")), (seconds, delay))

    def test_mistakes_are_refused_by_name(self):
        for values, message in (
                ({"members": 2}, "members"), ({"replicas": 5}, "replicas"), ({"foundBefore": "soon"}, "foundBefore"),
                ({"learners": 31}, "learners"), ({"minReadySeconds": "30s"}, "minReadySeconds"),
                ({"foundBefore": "2027-13-05T10:00:00Z"}, "foundBefore"),
                ({"foundBefore": "2027-02-30T10:00:00+01:00"}, "foundBefore"),
                ({"settings": {"listen-peer": "0.0.0.0:2380"}}, "settings.listen-peer"),
                ({"settings": {"listen-client": 2379}}, "settings.listen-client"),
                (EVERYTHING | {"settings": {"tls-client-certs": "required"}}, "backup.certificate"),
                (EVERYTHING | {"backup": EVERYTHING["backup"] | {"certificate": "tls"}}, "another Secret"),
                ({"settings": {"data-dir": "/data"}}, "settings.data-dir"),
                ({"zookeeper": True, "settings": {"listen-zookeeper": "0.0.0.0:1"}}, "settings.listen-zookeeper"),
                ({"backup": {"schedule": "@daily"}}, "backup.volume"),
                ({"backup": {"volume": {"emptyDir": {}}}}, "backup.schedule"),
                ({"auth": {"secret": "a"}, "backup": EVERYTHING["backup"] | {"secret": ""}}, "backup.secret"),
                ({"backup": {"archive": {"upload": {"image": "a"}}}}, "backup.archive.volume"),
                ({"backup": {"archive": {"keepFor": "a week"}}}, "keepFor"),
                ({"backup": {"archive": {"keepFor": None}}}, "keepFor"),
                ({"auth": {"secret": "a"}, "backup": {"archive": {"volume": {"emptyDir": {}}}}}, "backup.secret"),
                (OPEN | {"auth": {"rights": "users: {}"}}, "auth.secret"),
                ({"auth": {"secret": "a", "rights": "rights.yaml"}}, "--set-file"),
                ({"auth": {"secret": "a", "rights": {"users": {}}}}, "rights"),
                ({"auth": {"secret": "a", "rights": "roles: {}", "prune": True}}, "the user root"),
                (EVERYTHING | {"auth": {"secret": "a", "rights": "users: {root: }", "prune": True}}, "the user backup"),
                ({"auth": {"secret": "a", "rights": "{}"}, "settings": {"tls-client-certs": "required"}},
                 "auth.certificate"),
                ({"auth": {"issuers": [{"name": "a", "keys": "jwks.json"}]}}, "--set-file"),
                ({"tls": {"clientCa": {"secret": "a", "key": "b"}}}, "tls.secret"),
                ({"tls": {"secret": "a", "clientCa": "ca.crt"}}, "--set-file"),
                ({"tls": {"secret": "a", "clientCa": {"secret": "b"}}}, "clientCa"),
                ({"restore": {"file": "a"}}, "restore.volume"),
                ({"restore": {"download": {"image": "a"}}}, "restore.file")):
            with self.subTest(values):
                self.assertRaisesRegex(Refused, message, render, DEADLINE | values)

    def test_coordd_accepts_the_settings(self):
        objects = render(DEADLINE | {"zookeeper": True, "learners": 1,
                                     "settings": {"max-watches": 2000000, "etcd-metrics": False,
                                                  "max-prefix-keys": 'a: "b"#=5'}})
        with tempfile.TemporaryDirectory() as folder:
            environment = {name: re.sub("^/etc/coord/[a-z]+|^/var/lib", folder, value)
                           for name, value in settings(objects).items()}
            for name, text in (generated_files(objects) | objects["ConfigMap"]["data"]).items():
                Path(folder, name).write_text(text)
            shown = subprocess.check_output([BIN / "coordd", "--check-config"], env=environment, text=True)
        self.assertIn("max-watches = 2000000", shown)
        self.assertIn("learners = prod-coord-3=", shown)
        self.assertIn("etcd-metrics = false", shown)
        self.assertIn("listen-zookeeper = 0.0.0.0:2181", shown)
        self.assertEqual(environment["COORD_MAX_PREFIX_KEYS"], 'a: "b"#=5')

    def test_services_and_probes_follow_moved_ports(self):
        objects = render(DEADLINE | {"settings": {"listen-client": "[::]:2379", "listen-metrics": "0.0.0.0:9100"}})
        (member,) = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"]
        self.assertEqual([port["containerPort"] for port in member["ports"]], [2379, 4702, 9100])
        self.assertNotIn("4701", json.dumps(member))
        clients, members = (each["spec"]["ports"] for each in objects["all"] if each["kind"] == "Service")
        self.assertEqual(clients, [{"name": "client", "port": 4701, "targetPort": "client"}])
        self.assertEqual([port["port"] for port in members], [2379, 4702, 9100])

    def test_both_jobs_of_backups_present_their_certificate(self):
        objects = render(EVERYTHING | {"settings": {"tls-client-certs": "required"},
                                       "backup": EVERYTHING["backup"] | {"certificate": "own"}})
        for job in objects["Job"], objects["CronJob"]["spec"]["jobTemplate"]:
            pod = job["spec"]["template"]["spec"]
            self.assertIn("own", [each["secret"]["secretName"] for each in pod["volumes"] if "secret" in each])
            self.assertIn("COORDCTL_TLS_KEY", [each["name"] for each in pod["initContainers"][0]["env"]])
            self.assertIn("certificate", [each["name"] for each in pod["initContainers"][0]["volumeMounts"]])

    def test_unready_members_are_evicted_only_by_request(self):
        for values, policy in ({}, None), ({"evictUnready": True}, "AlwaysAllow"):
            budget = render(DEADLINE | values)["PodDisruptionBudget"]["spec"]
            self.assertEqual(budget.get("unhealthyPodEvictionPolicy"), policy)

    def test_port_2181_is_on_the_pods_and_both_services_only_by_request(self):
        self.assertNotIn("2181", json.dumps(render(DEADLINE)["StatefulSet"]))
        for wanted in (False, True, None):  # an upgrade with --reuse-values from an older chart has no value
            objects = render(DEADLINE | {"zookeeper": wanted})
            lists = [each["spec"]["ports"] for each in objects["all"] if each["kind"] == "Service"]
            lists.append(objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["ports"])
            self.assertEqual([any(2181 in port.values() for port in ports) for ports in lists], [bool(wanted)] * 3)

    def test_backups_get_neither_the_administrators_password_nor_the_members_key(self):
        pod = render(EVERYTHING)["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        self.assertEqual({each["secret"]["secretName"]: each["secret"].get("items") for each in pod["volumes"][1:]},
                         {"tls": [{"key": "ca.crt", "path": "ca.crt"}], "backup": None})
        self.assertEqual([each["name"] for each in pod["containers"][0]["volumeMounts"]], ["backups"])

    def test_an_archive_needs_no_schedule_and_runs_as_the_user_backup(self):
        archive = {"volume": {"persistentVolumeClaim": {"claimName": "a"}}, "upload": {"image": "uploader"}}
        objects = render(EVERYTHING | {"backup": {"secret": "backup", "archive": archive}})
        self.assertEqual(("CronJob" in objects, "Job" in objects), (False, True))
        spec = objects["Deployment"]["spec"]
        self.assertEqual(spec["selector"]["matchLabels"], spec["template"]["metadata"]["labels"])
        follow, upload = spec["template"]["spec"]["containers"]
        self.assertEqual(follow["args"], ["snapshot", "follow", "/backups/prod-coord", "--keep-for", "7d"])
        self.assertIn({"name": "COORDCTL_USER", "value": "backup"}, follow["env"])
        self.assertEqual(upload["volumeMounts"], [{"name": "backups", "mountPath": "/backups"}])
        self.assertNotIn("Deployment", render(EVERYTHING | {"backup": EVERYTHING["backup"] | {"archive": None}}))

    def test_alerts_are_the_packages_and_match_the_job(self):
        objects = render(EVERYTHING)
        self.assertEqual(objects["PrometheusRule"]["spec"],
                         yaml.safe_load((PACKAGING / "monitoring/alerts.yml").read_text()))
        self.assertEqual(objects["ServiceMonitor"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"],
                         "coord-apps-prod")


class Compose(unittest.TestCase):
    def test_each_listed_member_is_a_service_with_its_own_volume_and_port(self):
        services = json.loads(subprocess.check_output(
            ["docker-compose", "-f", PACKAGING / "compose/compose.yaml", "config", "--format=json"]))["services"]
        init = services.pop("init")["command"]
        self.assertIn(",".join(f"{name}={name}" for name in services), init)
        self.assertIn(",".join(f"127.0.0.1:{each['ports'][0]['published']}" for each in services.values()), init)
        for name, service in services.items():
            self.assertEqual((service["command"], service["volumes"][0]["source"]),
                             (["--config", f"/etc/coord/{name}.conf"], name))
            self.assertEqual(service["ports"][0]["host_ip"], "127.0.0.1")
            self.assertEqual({each["target"]: each["source"] for each in service["volumes"][1:]},
                             {"/etc/coord": "files", "/etc/coord/ca.key": "/dev/null"})
        self.assertEqual(len({service["ports"][0]["published"] for service in services.values()}), 3)


if __name__ == "__main__":
    if not (shutil.which("helm") and shutil.which("docker-compose")):
        skip("needs helm and docker-compose, from conda-forge through micromamba")
    unittest.main()
