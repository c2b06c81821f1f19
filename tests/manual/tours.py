"""The orders in which `run commands` follows the pages, with the checks between them."""

import shlex
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@dataclass
class Tour:
    """Pages that a reader follows one after another, on one cluster."""
    folder: str
    steps: list[str]  # pages or PAGE#HEADING; between them, checks and the commands for what a page asks in words

    def path(self, step: str) -> str:
        return step[1:] if step.startswith("/") else self.folder + step


def crash(member: str) -> str:
    return f'pid=$(jobs -p %?{member}.conf); kill -KILL $pid; wait $pid; killed+=" $pid"'


def until_printed(command: str, pattern: str) -> str:
    return f"until grep {shlex.quote(pattern)} <({command} 2>&1); do sleep 0.2; done"


def start(member: str) -> str:
    return f"coordd --config {member}.conf & # on 10.0.0.{member[1]}"


def rolling_restart() -> list[str]:
    return [step for member in MEMBERS
            for step in (f"pid=$(jobs -p %?{member}.conf); kill $pid; wait $pid", start(member), HEALTHY)]


def without_tls(*settings: str) -> list[str]:
    """Starts three members by files that `init` has not made."""
    def write(file: str, *lines: str) -> str:
        return f"printf '%s\\n' {shlex.join(lines)} > {file}"

    return [write("cluster.conf", "found-before = 2100-01-01T00:00:00Z",
                  "members = n1=10.0.0.1:4702, n2=10.0.0.2:4702, n3=10.0.0.3:4702"),
            *(write(f"n{n}.conf", f"name = n{n}", "cluster-file = cluster.conf", f"listen-client = 10.0.0.{n}:4701",
                    *settings) for n in (1, 2, 3)),
            *map(start, MEMBERS), "export COORDCTL_ENDPOINTS=10.0.0.1:4701,10.0.0.2:4701,10.0.0.3:4701", HEALTHY]


def other_programs(tests: str) -> str:
    return shlex.join(["env", f"PYTHONPATH={ROOT}/tests/support", "/usr/bin/python3", "-B",
                       f"{ROOT}/tests/manual/other_programs.py", tests])


def disk_space_for_keys(value_bytes: int, allowed_bytes: int) -> list[str]:
    """Repeats a measurement of sizing.md. A key must take between half and all of what its rule allows."""
    keys, row = 100_000, f"| {value_bytes:,} bytes | {allowed_bytes:,} bytes |"
    return [shlex.join(["grep", str(ROOT / "service/docs/sizing.md"), "-Fe", row]),
            "coordd --data-dir sized &", HEALTHY,
            f"""printf '{{"key":"size/%027d","value":"{"v" * value_bytes}"}}\\n' $(shuf -i 1-{keys}) > sized.jsonl""",
            "coordctl import sized.jsonl && rm sized.jsonl", "kill $!; wait $!",
            f"used=$(($(du -sB1 sized/state | cut -f1) / {keys})); echo $used; rm -r sized",
            f"test $used -le {allowed_bytes} && test $used -gt {allowed_bytes // 2}"]


MEMBERS = ["n1", "n2", "n3"]
# A step that starts with / names its page from the top of the tree.
CLUSTER = "/service/docs/production.md#Create the cluster"
BILLING = "/service/docs/production.md#Give each service a login"
AS_BILLING = [CLUSTER, BILLING, "export COORDCTL_LOGIN=$PWD/billing.pem"]
HEALTHY = "until coordctl health --strict; do sleep 1; done"
RENEW = "coordctl cert issue . --renew --member n1,n2,n3 --user root,billing"
EXPIRED = [*(until_printed(f"curl -sk https://10.0.0.{n}:4701/readyz", r"\[-] certificate") for n in (1, 2, 3)),
           "while coordctl whoami; do sleep 1; done"]
BILLING_WORKS = "coordctl --login billing.pem get billing/mode | grep blue"
STOP_ALL = "pids=$(jobs -pr); kill $pids; wait $pids || true"
AT_FIRST_SITE = "coordctl --endpoints 10.0.0.1:4701"
# What a trial restore must leave as it was: production's data, members, events, files, and the backup.
PRODUCTION = ("{ coordctl -o json get billing/mode && coordctl export '' && coordctl member list && coordctl events"
              " && cat ./*.conf ./*.pem ca.* coord.backup | sha256sum && ls; }")
TOURS = {
    "production": Tour("service/docs/", [
        # Each machine gets only the files that the page says to copy.
        'coordd() { n=${2%.conf}; mkdir $n && cp cluster.conf $n.conf $n.pem $n && cd $n && exec coordd "$@"; }',
        "production.md", "test -s n1/coord-data/n1/identity",
        "curl -s --cacert ca.crt https://10.0.0.1:4701/v1/kv/billing/mode | grep unauthenticated",
        "coordctl user remove billing", "coordctl --login billing.pem get billing/mode # exit code 8"]),
    "other-clients": Tour("service/docs/", [CLUSTER, BILLING, other_programs("Clients")]),
    "console": Tour("service/docs/", [CLUSTER, BILLING, "production.md#Open the console", other_programs("Console")]),
    "prometheus": Tour("service/docs/", [CLUSTER, "production.md#Monitor it", other_programs("Prometheus")]),
    "operating": Tour("service/docs/", [
        CLUSTER, "sizing.md", "membership.md#Growing and shrinking",
        "wait $!; cp cluster.conf three.conf; sed -i '/^members/s/$/, n4=10.0.0.4:4702/' cluster.conf",
        until_printed("coordctl health --strict", "n4 at .* refused"), "membership.md#If nothing happens",
        "mv three.conf cluster.conf", "restart.md",
        "coordctl leader transfer n3", crash("n3"),
        *(until_printed("coordctl events", f"{word} .* n1,n2 ") for word in ("exit", "lost")),
        *(until_printed("coordctl health", text) for text in ("n3 is unreachable", "n3 has been down .* refused")),
        "monitoring.md"]),
    "trouble": Tour("service/docs/", [
        "for n in 1 2 3; do mkdir -p coord-data/n$n; mount -t tmpfs -o size=128M,mode=700 disk coord-data/n$n; done",
        CLUSTER, "coordctl snapshot follow archive &",
        until_printed("coordctl snapshot status archive", "^span"),
        "coordctl put config/a right && coordctl put config/b right && coordctl del config/ --prefix --yes",
        until_printed("coordctl history config/a --from archive", "delete"), "kill $!; wait $!",
        "disasters.md#I deleted the wrong keys", "disasters.md#The whole cluster is gone",
        "slow.md#Who causes the load", "coordctl config unset max-user-rate && coordctl config unset max-host-rate",
        "coordctl leader transfer n3", crash("n3"),
        *(until_printed("coordctl events", f"{word} .* n1,n2 ") for word in ("exit", "lost")),
        *(until_printed("coordctl health", text) for text in ("n3 is unreachable", "n3 has been down .* refused")),
        crash("n2"), until_printed("coordctl status", "precandidate"), "disasters.md#Disasters and restoring",
        start("n2"), start("n3"), HEALTHY,
        "fallocate -l 100M coord-data/n3/filler", until_printed("coordctl events", "unfit .* n1,n2,n3 "),
        "slow.md#Sick members",
        "fallocate -l 100M coord-data/n1/filler && fallocate -l 100M coord-data/n2/filler",
        *(until_printed("coordctl events", f"the disk of {name} is full") for name in ("n1", "n2")),
        "disks.md#Full disk", STOP_ALL, "disasters.md#Loss of a majority of disks"]),
    "lost-lock": Tour("service/docs/", [
        CLUSTER, "coordctl lock reports -- true",
        "coordctl lock reports --ttl 4s &", "holder=$!", until_printed("coordctl lock --show reports", "1 holding"),
        "sleep 3; kill -KILL $holder; wait $holder; killed=$holder",
        "coordctl lock reports --ttl 4s -- sh -c 'sleep 3; coordctl lock --break reports; sleep 60' # exit code 5",
        "lost-lock.md"]),
    "by-hand": Tour("service/docs/", [
        "membership.md#Running", "membership.md#Changing members",
        until_printed("coordctl member list | awk 'NR > 1 {print $1}' | sort | xargs", "^n1 n3 n5$"),
        "test $(coordctl member list | grep -cE '^n[135] .*(leader|voter)') = 3",
        "membership.md#Rebuilding a member", "coordctl user remove n2"]),
    "addresses": Tour("service/docs/", [
        CLUSTER, "coordctl put greeting hello", "pid=$(jobs -p %?n3.conf); kill $pid; wait $pid",
        "membership.md#Changing addresses", "coordctl member list | grep '^n3 .*10.0.0.6:4702 *10.0.0.6:4701'",
        "coordctl --endpoints 10.0.0.6 --stay get greeting | grep hello",
        # All members move at once.
        STOP_ALL,
        *(f"coordctl cert issue . --renew --member {name} --host 10.0.0.{new}"
          f" && sed -i 's/10.0.0.{old}:/10.0.0.{new}:/' {name}.conf cluster.conf root.pem"
          for name, old, new in (("n1", 1, 4), ("n2", 2, 5), ("n3", 6, 3))),
        "coordd --config n1.conf & # on 10.0.0.4", "coordd --config n2.conf & # on 10.0.0.5", start("n3"), HEALTHY,
        "test $(coordctl member list | grep -c ' 10.0.0.[345]:4702') = 3", "coordctl get greeting | grep hello"]),
    "moving": Tour("service/docs/", [CLUSTER, "membership.md#Moving to new machines", HEALTHY]),
    "growing": Tour("service/docs/", [
        "coordctl init n1=10.0.0.1", start("n1"), "export COORDCTL_LOGIN=$PWD/root.pem", HEALTHY,
        "coordctl put greeting hello", "coordctl init --add n2=10.0.0.2,n3=10.0.0.3", start("n2"), start("n3"),
        "until test $(coordctl member list | grep -cE 'leader|voter') = 3; do sleep 1; done", HEALTHY,
        # The whole cluster stops, and a data directory and a log move to other disks.
        STOP_ALL, "mkdir disk && mount -t tmpfs disk disk && mv coord-data/n2 disk",
        "mkdir log && mount -t tmpfs disk log && mv coord-data/n1/log/* log && mount --bind log coord-data/n1/log",
        "echo 'data-dir = disk/n2' >> n2.conf", start("n2"), start("n1"), "until coordctl health; do sleep 1; done",
        "coordctl get greeting | grep hello", "test ! -e coord-data/n2", start("n3"), HEALTHY]),
    "protocols": Tour("service/docs/", [
        CLUSTER, "etcd.md", "etcd-move.md#In etcd's place", "zookeeper.md#Four-letter words",
        "zookeeper.md#Looking at nodes and sessions", "zookeeper.md#Settings", "zookeeper.md#Access control",
        "zookeeper.md#Clients without a login", "programs.md#Patroni"]),
    "regions": Tour("service/docs/", [
        CLUSTER, "regions.md#Two sites",
        "coordctl put last before && coordctl --endpoints 10.0.0.4:4701 --stay get last && cp cluster.conf first.conf",
        "pids=$(jobs -pr | head -n 3); kill -KILL $pids; wait $pids; killed=$pids",
        STOP_ALL, "regions.md#When the first site is lost",
        "coordctl get last | grep before && coordctl put last after",
        # The first site returns by mistake, with its old data and its old file.
        *(f"coordd --config n{n}.conf --cluster-file first.conf & # on 10.0.0.{n}" for n in (1, 2, 3)),
        f"until grep \"stop this one's members\" <({AT_FIRST_SITE} health 2>&1); do sleep 1; done",
        f"{AT_FIRST_SITE} get last | grep before && coordctl health --strict",
        "pids=$(jobs -pr | tail -n 3); kill $pids; wait $pids",
        "regions.md#When the first site returns", f"{AT_FIRST_SITE} --stay get last | grep after",
        "test $(coordctl member list | grep -c '^n[456] .*learner') = 3"]),
    "secured": Tour("service/docs/", [
        CLUSTER, BILLING, "access-control.md#Manage users and roles",
        until_printed("cat coord-data/*/audit.log", "shop/host"), "access-control.md#The audit log",
        "coordctl --login web.pem put shop/mode blue", "access-control.md#Log in",
        """grep '"event":"login","user":"web","address":"10.0.0.' coord-data/*/audit.log""",
        "coordctl role add shop --ensure && coordctl user add web --role shop --no-password --ensure",
        "coordctl user remove former --ensure", "access-control.md#Identities",
        "coordctl user bind api spiffe://example.org/worker && coordctl user unbind api spiffe://example.org/worker",
        "coordctl user list && coordctl role list && coordctl user remove reports",
        "settings.md", "ports.md", "/client/docs/errors.md",
        """printf '{"key":"reports/%s","value":"done"}\\n' $(seq 500) > full.jsonl && coordctl import full.jsonl""",
        "teams.md"]),
    "certificates": Tour("service/docs/", [
        CLUSTER, BILLING, "production.md#Take backups", "production.md#Monitor it",
        "coordctl cert issue . --renew --member n1 --host 10.0.0.1,coord.example.org",
        "tls.md#Renewing", "openssl x509 -in n1.pem -noout -checkhost coord.example.org | grep 'does match'",
        "tls.md#A lost login file",
        "rm ca.key; truncate -s -1 ca.crt ./*.pem; cp billing.pem billing.old", "tls.md#Changing the CA",
        "while coordctl --login billing.old --tls-ca ca.crt get billing/mode; do sleep 1; done", BILLING_WORKS,
        "coordctl --login backup.pem whoami && coordctl --login prometheus.pem whoami",
        "openssl x509 -in ca.crt -checkend $((29 * 365 * 86400))",
        "coordctl cert issue . --renew --user root --valid-for 8s", until_printed("coordctl status", "root.* expired"),
        "while coordctl whoami; do sleep 1; done", BILLING_WORKS, "tls.md#After a certificate has expired",
        f"{RENEW} --valid-for 12s", *EXPIRED, "tls.md#After a certificate has expired", BILLING_WORKS,
        f"coordctl cert init brief --valid-for 12s && cat brief/ca.crt >> ca.crt && mv brief/ca.key . && {RENEW}",
        f"mv brief/ca.crt . && {RENEW}", *EXPIRED, "tls.md#Changing the CA", BILLING_WORKS]),
    "move-to-tls": Tour("service/docs/", [
        *without_tls("insecure = true"), "coordctl put billing/mode blue",
        "tls.md#Add TLS", *rolling_restart(), "tls.md#Add users",
        "coordctl --login billing.pem lock billing/held --ttl 30s -- sleep 1d &",
        "until coordctl lock --show billing/held; do sleep 0.1; done", until_printed("coordctl connections", "billing"),
        "tls.md#Require both", *rolling_restart(), "coordctl lock --show billing/held", BILLING_WORKS,
        "COORDCTL_LOGIN= coordctl --tls-ca ca.crt get billing/mode # exit code 8",
        "curl -s http://10.0.0.1:4701/v1/kv/billing/mode | grep TLS"]),
    "lost-password": Tour("service/docs/", [
        "(umask 077 && echo forgotten > first.password)", "export COORDCTL_USER=root COORDCTL_PASSWORD=forgotten",
        *without_tls("tls-mode = off", "peer-tls-mode = off", "first-admin = root",
                     "first-admin-password-file = first.password"),
        "coordctl put greeting hello", "unset COORDCTL_USER COORDCTL_PASSWORD", "coordctl get greeting # exit code 8",
        "pid=$(jobs -p %?n1.conf); kill $pid; wait $pid", "access-control.md#A lost password",
        "coordctl --endpoints 10.0.0.2 --user root --password-file root.password get greeting | grep hello"]),
    "coordctl": Tour("client/docs/", [
        CLUSTER, "connecting.md", "keys.md", "coordctl get note | grep 'was reset'",
        "coordctl put brief yes --ttl 1ms", until_printed("coordctl history brief | cut -f 3,4", "^-.delete"),
        # A stuck holder, and a waiter behind it.
        "coordctl lock reports -- sleep 1d & # exit code 5", "until coordctl lock --show reports; do sleep 0.1; done",
        "coordctl lock reports -- true &", "until coordctl lock --show reports | grep waits; do sleep 0.1; done",
        "locks.md", "jobs.md",
        # A day that has failed stays listed after a later success.
        "touch down; call 2027-01-03 # exit code 2", "rm down; call 2027-01-04",
        "coordctl job list | grep 'billing.*ok.*undone: 2027-01-03'", "call 2027-01-03 | grep billed",
        "groups.md#Groups",
        *(f"coordctl group join indexers 10.0.0.{n}:8080 --shards 8 -- sleep 1d &" for n in (7, 8)),
        "until coordctl group list | grep '2 workers.0 moving.0 unowned'; do sleep 0.1; done",
        "groups.md#Who owns which shard", "groups.md#Routing",
        "pids=$(jobs -pr | tail -n +4); kill $pids; wait $pids || true",  # all but the members
        "groups.md#Shards in trouble", "groups.md#A failing shard moves"]),
    "http": Tour("client/docs/", [
        CLUSTER, BILLING, "export TMPDIR=/run", "http.md", "kill $!; wait $!",  # the member of "Test your service"
        shlex.quote(str(ROOT / "client/examples/http/holder.sh")), "coordctl get billing/invoices/2027-01 | grep sent",
        "export COORDCTL_LOGIN=root.pem", "cpp.md", "kill $!; wait $!",
        f"{shlex.quote(str(ROOT / 'client/examples/http/service.sh'))} host-17 jobs/ https://10.0.0.1:4701 &",
        "until coordctl lock --show service; do sleep 0.1; done"]),
    "sizing": Tour("service/docs/", [
        *disk_space_for_keys(256, 500 + 3 * (32 + 256)), *disk_space_for_keys(2048, 500 + 3 * 32 + 2048)]),
    "backups": Tour("service/docs/", [
        CLUSTER, BILLING, "production.md#Take backups", "backup.md",
        "coordctl export billing/ --from coord.backup | grep blue",
        "coordctl export billing/ --from then.backup | grep blue"]),
    "restore": Tour("service/docs/", [
        CLUSTER, BILLING, "coordctl snapshot save coord.backup", "coordctl put billing/mode red",
        "pid=$(jobs -p %?n2.conf); kill $pid; wait $pid",
        *(until_printed("coordctl health", text) for text in ("n2 is unreachable", "n2 has been down .* refused")),
        "disks.md#Replacing a disk", "test -s coord-data/n2/identity",
        STOP_ALL, "disasters.md#Restoring a backup", "disasters.md#Without a cluster file", BILLING_WORKS,
        # Only the backup has survived.
        STOP_ALL, "mkdir fresh && cp coord.backup fresh && cd fresh",
        "coordctl init n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3",
        "sed -i '1i restore-from = coord.backup' cluster.conf; export COORDCTL_LOGIN=$PWD/root.pem",
        *map(start, MEMBERS), HEALTHY, "coordctl cert issue . --user billing --login billing.pem", BILLING_WORKS]),
    "trial-restore": Tour("service/docs/", [
        CLUSTER, BILLING, "coordctl snapshot save coord.backup", "coordctl put billing/mode red",
        "coordctl lock trial -- sleep 1d &", "holder=$!", until_printed("coordctl lock --show trial", "1 holding"),
        f"before=$({PRODUCTION})",
        "disasters.md#Start the trial", "disasters.md#Check the data",
        "coordctl --login trial/root.pem get billing/mode | grep blue",
        "coordctl --login trial/root.pem put billing/mode green",
        # The trial knows only itself, and has only loopback sockets.
        "coordctl --login trial/root.pem member list > /run/members && ! grep -F 10.0.0. /run/members",
        'ss -Htanp | grep "pid=$trial," > /run/sockets && ! grep -vE " 127.0.0.1:1470[12] " /run/sockets',
        # Neither side's login works at the other's address.
        *(step for client in (
            "billing.pem --endpoints 127.0.0.1:14701", "billing.pem --tls-ca trial/ca.crt --endpoints 127.0.0.1:14701",
            "trial/root.pem --endpoints 10.0.0.1:4701", "trial/root.pem --tls-ca ca.crt --endpoints 10.0.0.1:4701")
          for step in (f"coordctl --login {client} get billing/mode 2>/run/refused # exit code 1",
                       "grep 'authority.*unknown' /run/refused")),
        "disasters.md#Clean up",
        f'diff <(echo "$before") <({PRODUCTION})', "kill -0 $holder && coordctl health --strict"]),
}
