"""The image's archive: its content and size, and a member that runs from its files alone."""

import hashlib
import json
import re
import platform
import shutil
import subprocess
import tarfile
import tempfile
import unittest
from pathlib import Path

from harness import BIN, ROOT, Cluster, skip

BUILD = ROOT / "service/packaging/image/build"


class Image(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coord image ")))
        subprocess.run([BUILD, "--programs", BIN, "--output", folder / "image.tar"], check=True, umask=0o077)
        subprocess.run(["tar", "-xf", "image.tar"], cwd=folder, check=True)
        cls.layer, cls.files = folder / "layer.tar", folder / "files"
        subprocess.run(["tar", "-xf", cls.layer, "--one-top-level=files", "--no-same-owner"], cwd=folder, check=True)
        cls.tag, = json.loads((folder / "manifest.json").read_text())[0]["RepoTags"]
        cls.config = json.loads((folder / "config.json").read_text())

    def test_layer_is_small_and_has_its_digest(self):
        on_debian_12 = platform.freedesktop_os_release().get("VERSION_CODENAME") == "bookworm"
        self.assertLess(self.layer.stat().st_size, 48_000_000 if on_debian_12 else 50_000_000)
        self.assertEqual(self.config["rootfs"]["diff_ids"],
                         ["sha256:" + hashlib.sha256(self.layer.read_bytes()).hexdigest()])

    def test_user_can_read_everything_and_write_only_its_data_and_tmp(self):
        self.assertEqual(self.config["config"]["User"], "10001:10001")
        with tarfile.open(self.layer) as layer:
            self.assertEqual([each.name for each in layer if each.uid], ["./var/lib/coord"])
            self.assertEqual([(each.name, each.mode) for each in layer
                              if not each.issym() and each.mode not in (0o644, 0o755)], [("./tmp", 0o1777)])

    def test_there_is_no_other_program(self):
        self.assertEqual({file.resolve().name for file in self.files.glob("**/*bin/*")}, {"coordctl", "coordd"})
        for link in ("usr/bin/etcd", "usr/local/bin/etcd"):
            self.assertTrue((self.files / link).samefile(self.files / "usr/bin/coordd"), link)

    def test_libraries_have_their_licences(self):
        for name in ("coord", "libc6", "liblmdb0", "libcapnp-dev", "libasio-dev"):
            self.assertTrue((self.files / "usr/share/doc" / name / "copyright").stat().st_size, name)
        self.assertTrue((self.files / "usr/share/common-licenses/LGPL-2.1").is_file())

    def test_member_runs_and_resolves_names_without_the_machines_files(self):
        (self.files / "etc/hosts").write_text("127.0.0.1 member.test\n")
        inside = ["unshare", "--map-root-user", f"--root={self.files}"]
        if subprocess.run(["unshare", "--map-root-user", "--root=/", "true"]).returncode != 0:
            skip("there are no user namespaces")
        cluster = Cluster(1)
        member, = cluster.members
        member.wrapper, member.binaries, member.data = inside, Path("/usr/bin"), Path("/var/lib/coord")
        with cluster:
            subprocess.run([*inside, "/usr/bin/coordctl", f"--endpoints=member.test:{member.port}", "put", "a", "b"],
                           check=True)

    def test_member_without_files_exits_unless_it_is_open_on_purpose(self):
        if subprocess.run(["unshare", "--map-root-user", "--net", "--root=/", "true"]).returncode != 0:
            skip("there are no user namespaces")
        run = ["timeout", "60", "unshare", "--map-root-user", "--net", f"--root={self.files}", "/usr/bin/coordd"]
        environment = dict(each.split("=") for each in self.config["config"]["Env"])
        done = subprocess.run(run, env=environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 2)
        self.assertRegex(done.stderr, "(?s)coordctl init.*(?i:insecure)")
        subprocess.run([*run, "--check-config"], env=environment | {"COORD_INSECURE": "1"}, check=True,
                       stdout=subprocess.DEVNULL)

    def test_containerfile_has_the_same_configuration(self):
        last = (BUILD.parent / "Containerfile").read_text().split("FROM scratch\n")[1]
        lines = dict(line.split(" ", 1) for line in last.splitlines())
        self.assertEqual(self.config["config"], {
            "User": lines["USER"], "Entrypoint": json.loads(lines["ENTRYPOINT"]), "Env": lines["ENV"].split(),
            "ExposedPorts": {f"{port}/tcp": {} for port in lines["EXPOSE"].split()}})

    def test_neither_git_nor_a_build_takes_the_secrets_that_the_manual_puts_into_a_clone(self):
        secrets = ["ca.key", "root.pem", "billing.pem", "root.password", "pki/ca.key", "coord-credentials/root.pem"]
        with tempfile.TemporaryDirectory() as clone:
            shutil.copy(ROOT / ".gitignore", clone)
            subprocess.run(["git", "init", "--quiet"], cwd=clone, check=True)
            ignored = subprocess.check_output(["git", "check-ignore", *secrets], cwd=clone, text=True)
        self.assertEqual(ignored.split(), secrets)
        self.assertLessEqual({f"**/*{Path(name).suffix}" for name in secrets},
                             set((ROOT / ".dockerignore").read_text().splitlines()))

    def test_every_file_names_this_version(self):
        for name in ("service/docs/containers.md", "service/packaging/image/Containerfile",
                     "service/packaging/compose/compose.yaml", "service/packaging/chart/Chart.yaml"):
            versions = re.findall(r"(?:coord:|^version: |^appVersion: )(\d[\d.]+)", (ROOT / name).read_text(), re.M)
            self.assertEqual({f"coord:{version}" for version in versions}, {self.tag}, name)


if __name__ == "__main__":
    unittest.main()
