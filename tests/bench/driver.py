"""What all benchmarks share: building, clusters, load generators, and sides that take turns."""

import contextlib
import functools
import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import BIN, ENVIRONMENT, FOUNDING, ROOT, Cluster, Member
from reference import Etcd, EtcdMember
from results import Figures, Results
from security import Security
from tests.zookeeper.reference import ZooKeeper

Measurements = Iterator[tuple[str, Figures]]  # each with the name of its load
GOPATH = Path("/usr/share/gocode")  # where Debian installs Go libraries
say = functools.partial(print, file=sys.stderr)
cached_security = functools.cache(Security)


def build(*targets: str, packages: bool = False) -> None:
    """With `packages`, also installs the other systems and their clients."""
    if "COORD_BIN" not in os.environ:
        section = ["--with", "compare"] if packages else []
        subprocess.run([str(ROOT / ".ci/setup"), *section, "release", "coordd", "coordctl", *targets], stdout=2,
                       check=True)


def is_folder(release: str) -> bool:
    return "/" in release or Path(release).is_dir()


def tree_of(release: str, *targets: str) -> Path:
    """The folder of that name, or the checkout of that commit, in which it builds the targets."""
    if is_folder(release):
        return Path(release).resolve()
    subprocess.run([ROOT / "tests/releases/build", release, *targets], stdout=2, check=True)
    return ROOT / "build/releases" / release


def programs_of(release: str) -> Path:
    """The folder of that name, or the one in which it builds that commit."""
    tree = tree_of(release, "coordd", "coordctl")
    return tree if is_folder(release) else tree / "build/release/bin"


def compile_go(sources: Path, kind: str, checkout: Path, folder: Path) -> str:
    """Returns the program in `folder`. The kind "go" uses the checkout's client, and "etcd" uses etcd's."""
    for file in sources.glob("*.go"):
        shutil.copy(file, folder)
    (folder / "go.mod").write_text(
        f'module driver\ngo 1.19\nrequire coord.example/coord.git/client/go v0.0.0\n'
        f'replace coord.example/coord.git/client/go => "{checkout}/client/go"\n')
    modules = {"GO111MODULE": "off", "GOPATH": str(GOPATH)} if kind == "etcd" else {"GO111MODULE": "on"}
    subprocess.run(["go", "build", "-buildvcs=false", f"-tags={kind}", "-o", kind], cwd=folder, check=True,
                   env=os.environ | {"GOPROXY": "off", "GOWORK": "off"} | modules)
    return str(folder / kind)


def as_flags(**values: object) -> list[str]:
    return [f"--{name.replace('_', '-')}={value}" for name, value in values.items() if value is not None]


@contextlib.contextmanager
def new_cluster(options: Namespace, system: str, *flags: str, binaries: Path | None = None) -> Iterator[Cluster]:
    """Runs three voters. With --login they have TLS and access control, and security_of() has the credentials."""
    security = security_of(options)
    cluster = configure(options, system, flags, binaries)
    if security:
        security.require_tls(cluster)
    with cluster:
        if security:
            security.enable_access_control(cluster)
        yield cluster


def security_of(options: Namespace) -> Security | None:
    """The credentials for --login and --users, which all clusters share. None: plain text, without users."""
    return None if options.login == "none" else cached_security(options.login, options.users, 3 + options.learners)


def client_settings(security: Security | None, endpoints: str) -> dict[str, str]:
    """coordctl's variables for the first user."""
    settings = {"ENDPOINTS": endpoints}
    if security:
        user = security.users[0]
        settings |= {"TLS_CA": str(security.ca)} | (
            {"USER": user, "PASSWORD": security.password} if security.login == "password" else
            {"TLS_CERT": str(security.certificate(user)), "TLS_KEY": str(security.key(user))})
    return settings


def configure(options: Namespace, system: str, flags: tuple[str, ...], binaries: Path | None) -> Cluster:
    """With the system's defaults instead of those for tests."""
    if system == "etcd":
        etcd = Etcd(3, ["--log-level=error", *flags], options.dir)
        for each in etcd.members:
            assert isinstance(each, EtcdMember)
            each.program = options.etcd
        return etcd
    if system == "zookeeper":
        ensemble = ZooKeeper(3, ["forceSync=yes", "preAllocSize=65536", "extendedTypesEnabled=false"], [], options.dir)
        for server in ensemble.servers:
            server.jvm_flags = ["-Xmx1000m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        return ensemble
    flags = (*flags, *options.coord_flag, *(options.against_flag if system == "other" else ()))
    cluster = Cluster(3 + options.learners, flags, options.dir)
    if options.learners:
        listed, file = cluster.member_list.split(","), cluster.directory / "cluster.conf"
        file.write_text(f"{FOUNDING}members = {','.join(listed[:3])}\nlearners = {','.join(listed[3:])}\n")
        for member in cluster.members:
            member.flags[:2] = "--cluster-file", str(file)
    binaries = binaries or (options.against if system == "other" else options.coord)
    if binaries != BIN:
        cluster.binaries, cluster.health = binaries, ["health"]  # it may be any release
    for member in cluster.members:
        member.binaries, member.environment = binaries, {}  # with busy polling, the default
    return cluster


def anonymous_mib(cluster: Cluster) -> float:
    return max(member.process_figure("RssAnon") for member in cluster.members if member.running()) / 1024


def used_s(pid: int) -> float:
    """A process's processor time so far, user and system."""
    return time.clock_gettime(~pid << 3 | 2)  # Linux's result of clock_getcpuclockid(), which Python lacks


def leader_first(cluster: Cluster) -> list[Member]:
    leader = cluster.leader()
    return sorted(cluster.members, key=lambda member: member is not leader)


def load_command(options: Namespace, cluster: Cluster, protocol: str, op: str, **flags: object) -> list[str]:
    """The command line of load-bench or, for the protocol "libcoord", of the cluster's own coord-bench."""
    flags = {"warmup": f"{options.warmup * 1000:.0f}ms", "duration": f"{options.duration * 1000:.0f}ms", **flags}
    if security := security_of(options):
        user = security.users[0] if protocol == "libcoord" else "user{}"
        flags["tls_ca"] = security.ca
        if security.login == "password":
            flags["user"] = user
        else:
            flags |= {"tls_cert": security.certificate(user), "tls_key": security.key(user)}
    if protocol == "libcoord":
        return [str(cluster.binaries / "coord-bench"), op, "--json", *as_flags(endpoints=cluster.endpoints, **flags)]
    members = leader_first(cluster)
    called = {"leader": members[:1], "follower": members[1:2], "followers": members[1:], "all": members}[options.at]
    flags |= {"endpoints": ",".join(member.address for member in called), "users": options.users,
              "processes": ",".join(str(member.process.pid) for member in members if member.process)}
    return [str(BIN / "load-bench"), op, "--json", *as_flags(protocol=protocol, **flags)]


def run_load(options: Namespace, cluster: Cluster, protocol: str, load: str, clients: int = 1,
             **flags: object) -> Figures:
    """Runs OP@N. The clients share the N outstanding operations."""
    op, total = load.split("@")
    clients = min(options.connections or clients, int(total))
    command = load_command(options, cluster, protocol, op, clients=clients, outstanding=int(total) // clients,
                           keys=options.keys, **flags)
    peak_mib = 0.0
    environment = ENVIRONMENT | {"COORDCTL_PASSWORD": Security.password}
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as process:
        try:
            while process.returncode is None:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    output = process.communicate(timeout=1)[0]
                peak_mib = max(peak_mib, anonymous_mib(cluster))
        finally:
            process.kill()
    assert process.returncode == 0, f"{protocol} {load} failed"
    figures = json.loads(output) | {"peak_mib": peak_mib}
    return {name: value for name, value in figures.items() if name not in ("op", "outstanding", "p999_us")}


def note_other_load() -> None:
    """Other processes distort a measurement, because every wake-up waits for them."""
    before = Path("/proc/stat").read_text().split()[1:9]
    time.sleep(0.5)  # the sampling interval
    ticks = [int(new) - int(old) for old, new in zip(before, Path("/proc/stat").read_text().split()[1:9])]
    if (busy := 1 - (ticks[3] + ticks[4]) / max(sum(ticks), 1)) >= 0.1:
        say(f"Note: other programs use {busy:.0%} of the processors")


def alternate(options: Namespace, sides: list[str], *parts: Callable[[str], Measurements],
              brief: bool = False) -> Results:
    """In each run, the sides take turns at each of the `parts`. Prints the results, even after a failure, and exits
    if they miss a requirement. If the parts are `brief`, it checks for other load only before the first of a run."""
    if options.against:
        sides = ["coord", "other"]
    chosen = options.systems or sides
    if unknown := set(chosen) - set(sides):
        sys.exit(f"--systems: there is no {unknown.pop()}; choose from {','.join(sides)}")
    for load, side, *_ in (each.split(":") for each in options.require):
        if not {sides[0], side} <= set(chosen) or ("loads" in options and load.split("/")[-1] not in options.loads):
            sys.exit(f"{load}:{side} is required, but not measured")
    options.dir.mkdir(parents=True, exist_ok=True)
    file_system = subprocess.check_output(["stat", "-f", "-c", "%T", options.dir], text=True).strip()
    say(f"Data: {options.dir} ({file_system}); {len(os.sched_getaffinity(0))} processors")
    if "coord" in chosen:
        subprocess.run([options.coord / "coordd", "--version"], stdout=2, check=True)
    if "etcd" in chosen and options.etcd:
        subprocess.run([options.etcd, "--version"], stdout=2, check=True)
    elif "etcd" in chosen:
        subprocess.check_output(ROOT / "tests/etcd/find-etcd")  # unpacks it if necessary, and prints its version
    if "zookeeper" in chosen:
        subprocess.run(["dpkg-query", "-W", "zookeeper"], stdout=2)
    results = Results(sides)
    try:
        for run, part in itertools.product(range(1, options.runs + 1), parts):
            # Alternate the order, so that drift in the machine's speed favours no side.
            for side in chosen[::1 if run % 2 else -1]:
                if not brief or part is parts[0]:
                    os.sync()
                    note_other_load()
                for load, figures in part(side):
                    say(f"run {run}, {side} {load}:", *(f"{name}={value:.7g}" for name, value in figures.items()))
                    results.add(load, side, figures)
    finally:
        results.show(options.json)
    if missed := results.missed(options.require):
        sys.exit("\n".join(missed))
    return results
