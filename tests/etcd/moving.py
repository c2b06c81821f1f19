"""Runs the commands of "Moving from etcd", as service/docs/etcd-move.md prints them."""

from __future__ import annotations

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, Cluster, Member
from reference import Etcd, EtcdMember

sys.path.append(str(ROOT / "tests/manual"))
from pages import Page  # noqa: E402


def run(start: str, folder: Path, flags: str = "", **variables: str) -> str:
    """Runs the page's one command that starts like this."""
    lines = (ROOT / "service/docs/etcd-move.md").read_text().replace("\\\n", "").splitlines()
    [command] = [line for line in map(str.strip, lines) if line.startswith(start)]
    done = subprocess.run(["bash", "-c", f"{command} {flags}"], cwd=folder, capture_output=True, text=True,
                          timeout=300, env={**ENVIRONMENT, "PATH": f"{BIN}:{ENVIRONMENT['PATH']}", **variables})
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def save(member: Member, folder: Path, user: str = "") -> None:
    """Writes `folder`/move.db. `user` is NAME:PASSWORD."""
    run('etcdctl --endpoints "$leader" snapshot save ', folder, leader=member.address,
        **({"ETCDCTL_USER": user} if user else {}))
    if isinstance(member, EtcdMember):
        status = "coordctl snapshot status move.db"
        Page(ROOT, "service/docs/etcd-move.md").expect_output(status, run(status, folder))


def restore(folder: Path, cluster: Cluster, flags: str = "") -> None:
    """Creates the data directories of a cluster that has not been started."""
    def restore_member(member: Member) -> None:
        run("etcdutl snapshot restore move.db " if isinstance(cluster, Etcd) else "coordctl snapshot restore move.db ",
            folder, flags, data=str(member.data), name=member.name, members=cluster.member_list,
            peer_url=f"http://{member.peer_address}")
    with ThreadPoolExecutor() as machines:
        list(machines.map(restore_member, cluster.members))


def set_password(folder: Path, password: str) -> None:
    """Sets root's password in `folder`/move.db."""
    (folder / "root.password").write_text(password + "\n")
    run("coordctl snapshot etcd-password ", folder)
