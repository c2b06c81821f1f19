"""The chart's generated Secret on a real kube-apiserver, without pods: only the page's commands may change it."""

import base64
import json
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, skip
from isolation import blocks
from kubernetes_plane import ControlPlane

sys.path.append(str(ROOT / "tests/releases"))
from releases import in_history  # noqa: E402

PATH = f"{BIN}:{ROOT}/build/tools/bin:{ENVIRONMENT['PATH']}"
SECRET_IN_MANIFEST = "a46f3ab0"  # 0.9, the last release whose chart has that
INSTALL = blocks("Helm", ROOT)[0].replace(" --wait", "")
RENEW, REPAIR = blocks("The generated Secret", ROOT)
UPGRADE = "helm upgrade coord service/packaging/chart --reuse-values --set settings.history-keep=2h"
NEW_CA = "coordctl cert init new; cat new/ca.crt >> ca.crt; mv new/ca.key .\n" + RENEW


class ApiServer(ControlPlane):
    def start(self):
        self.start_api_server()


class Credentials(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        store = cls.enterClassContext(Cluster(1, STEADY))
        programs = Path(shutil.which("kube-apiserver", path=PATH)).parent
        cls.server = cls.enterClassContext(ApiServer(programs, store.directory, [store.members[0].url], []))

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "service").symlink_to(ROOT / "service")
        namespace = self.server.create("/api/v1/namespaces", {"metadata": {"generateName": "test-"}})
        self.namespace = namespace["metadata"]["name"]
        config = json.loads((self.server.directory / "kubeconfig").read_text())
        config["contexts"][0]["context"]["namespace"] = self.namespace
        (self.folder / "kubeconfig").touch(0o600)
        (self.folder / "kubeconfig").write_text(json.dumps(config))

    def shell(self, script):
        variables = {"PATH": PATH, "HOME": str(self.folder), "KUBECONFIG": str(self.folder / "kubeconfig")}
        return subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.folder, env=variables,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600)

    def out(self, script):
        done = self.shell(script)
        self.assertEqual(done.returncode, 0, f"{script}: {done.stderr}")
        return done.stdout

    def stored(self):
        secret = self.server.get(f"/api/v1/namespaces/{self.namespace}/secrets/coord-credentials")
        return {name: base64.b64decode(data) for name, data in secret["data"].items()}

    def expect_kept_by(self, *scripts):
        """After each script, the Secret must equal the operator's files."""
        for script in scripts:
            self.out(script)
            files = {name: (self.folder / name).read_bytes()
                     for name in ("root.pem", "ca.crt", "ca.key", "tls.crt", "tls.key")}
            self.assertTrue(self.stored() == files, f"the Secret differs after: {script}")

    def expect_no_key_in_the_manifest(self):
        self.assertNotRegex(self.out("helm get manifest coord"), "kind: Secret|LS0tLS1CRUdJT|PRIVATE KEY")

    def install_old_chart(self):
        if not in_history(SECRET_IN_MANIFEST):
            skip(f"the history lacks {SECRET_IN_MANIFEST}")
        archive = subprocess.check_output(["git", "archive", SECRET_IN_MANIFEST, "service/packaging"], cwd=ROOT)
        subprocess.run(["tar", "-x", "--one-top-level=old"], input=archive, cwd=self.folder, check=True)
        self.out(INSTALL.replace("service/", "old/service/"))

    def test_changed_ca_outlasts_rollbacks_and_a_reinstall(self):
        self.expect_kept_by(INSTALL)
        self.expect_no_key_in_the_manifest()
        first = self.stored()
        self.expect_kept_by(NEW_CA, UPGRADE, "helm rollback coord 1")
        self.assertNotEqual(self.stored()["ca.key"], first["ca.key"])
        self.assertNotIn("HISTORY_KEEP", self.out("kubectl get statefulset coord -o yaml"))
        self.out(f"openssl verify -CAfile new/ca.crt -verify_hostname coord.{self.namespace}.svc tls.crt")
        self.expect_kept_by("helm uninstall coord", "helm install coord service/packaging/chart")

    def test_deleted_secret_comes_back_only_from_its_files(self):
        self.out(f"{INSTALL}{RENEW}{UPGRADE}; kubectl delete secret coord-credentials; helm rollback coord 1")
        self.assertIn("create it again", self.shell(UPGRADE).stderr)
        self.expect_kept_by(REPAIR, UPGRADE, "helm rollback coord 1")

    def test_upgrade_takes_the_secret_out_of_the_old_charts_manifest(self):
        self.install_old_chart()
        self.expect_kept_by(UPGRADE)
        self.expect_no_key_in_the_manifest()
        self.expect_kept_by(NEW_CA, UPGRADE, "helm rollback coord 2", "helm uninstall coord")

    def test_upgrade_from_the_old_chart_does_not_delete_a_secret_that_was_made_by_hand(self):
        self.install_old_chart()
        self.out(f"kubectl delete secret coord-credentials; {REPAIR.splitlines()[0]}")
        refusal = self.shell(UPGRADE).stderr
        self.assertIn("First run: ", refusal)
        self.expect_kept_by(refusal.split("First run: ")[1].splitlines()[0], UPGRADE)


if __name__ == "__main__":
    if not all(shutil.which(name, path=PATH) for name in ("helm", "kubectl", "kube-apiserver")):
        skip("needs helm, kubectl and kube-apiserver: run tests/containers/tools")
    unittest.main()
