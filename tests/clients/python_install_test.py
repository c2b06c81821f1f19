"""The Python package installs into fresh virtual environments, and elects a leader there.

It needs no network: setuptools and pip are the system's.
"""

import re
import shutil
import subprocess
import sys
import unittest

from harness import ENVIRONMENT, ROOT, Cluster

PROGRAM = """
import coord, importlib.metadata, importlib.resources, sys
assert coord.__file__.startswith(sys.prefix), coord.__file__
assert (importlib.resources.files(coord) / "py.typed").is_file()
assert importlib.metadata.entry_points(group="pytest11")["coord.testing"].load().coord_server
with coord.Client() as client, client.campaign("installed", importlib.metadata.version("coord")):
    print(client.leader("installed").text)
"""
OFFLINE = ["--quiet", "--no-index", "--no-build-isolation", "--no-cache-dir", "--disable-pip-version-check"]


class Install(unittest.TestCase):
    def run_in(self, cluster, *command):
        environment = {name: value for name, value in ENVIRONMENT.items() if not name.startswith(("PYTHON", "GIT_"))}
        return subprocess.run(command, cwd=cluster.directory, check=True, stdout=subprocess.PIPE, text=True,
                              env={**environment, "COORDCTL_ENDPOINTS": cluster.endpoints}).stdout

    def test_from_a_wheel_and_from_git(self):
        cluster = self.enterContext(Cluster(1))
        version = re.search(r"project\(coord VERSION (\S+)", (ROOT / "CMakeLists.txt").read_text())[1]
        # A copy, because the build writes into the source folder, and the checkout may have uncommitted changes.
        clone = cluster.directory / "clone"
        shutil.copytree(ROOT / "client/python", clone / "client/python", symlinks=True)
        shutil.copy(ROOT / "LICENSE", clone)
        for arguments in ["init", "-q"], ["add", "."], ["commit", "-qm", "copy", "--no-gpg-sign"]:
            self.run_in(cluster, "git", "-C", clone, "-c", "user.name=test", "-c", "user.email=t@invalid", *arguments)
        self.run_in(cluster, sys.executable, "-m", "pip", "wheel", *OFFLINE, "--no-deps", clone / "client/python")

        sources = {"wheel": f"coord-{version}-py3-none-any.whl",
                   "git": f"git+file://{clone}#subdirectory=client/python"}
        for name, source in sources.items():
            with self.subTest(name):
                self.run_in(cluster, sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", name)
                self.run_in(cluster, f"{name}/bin/python", "-m", "pip", "install", *OFFLINE, source)
                self.assertEqual(self.run_in(cluster, f"{name}/bin/python", "-c", PROGRAM), f"{version}\n")


if __name__ == "__main__":
    unittest.main()
