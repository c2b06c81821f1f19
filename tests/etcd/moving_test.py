"""Follows "Moving from etcd" in service/ETCD.md: a mirror to Coord while etcd is written to, and one back."""

import subprocess

from harness import BIN, Cluster, eventually
from reference import Etcd, require
from transcript import Transcript

COPY_SECONDS = 120  # a mirror begins with hundreds of puts, one after the other


def change_keys(ctl, number):
    operations = [f"put billing/{number}/{i} {number}" for i in range(100)] + [f"del billing/{number - 1}/7 --prefix"]
    assert ctl.quietly("txn", "\n" + "\n".join(operations) + "\n\n\n").returncode == 0


def mirror(source, destination, numbers):
    with source.background(f"make-mirror --prefix billing/ {destination.endpoint}"):
        for number in numbers:
            change_keys(source, number)
        last = f"billing/~last-{numbers.stop:02}"  # the mirror's first copy is in the order of keys
        source.quietly(f"put {last} x")
        eventually("the last key has arrived", lambda: destination.quietly(f"get {last}").stdout, COPY_SECONDS)
    copy = destination.quietly("get billing/ --prefix").stdout
    assert copy == source.quietly("get billing/ --prefix").stdout
    return copy


def mirror_with_a_certificate(old):
    coord = Cluster(1)
    member, pki = coord.members[0], coord.directory / "pki"
    for arguments in [["init", pki], ["issue", pki, "--member", "n1=127.0.0.1", "--user", "root,billing"]]:
        subprocess.run([BIN / "coordctl", "cert", *arguments], check=True, capture_output=True)

    def files(flags, name):
        ca, cert, key = flags.split()
        return f"{ca} {pki}/ca.crt {cert} {pki}/{name}.crt {key} {pki}/{name}.key"
    member.flags += files("--tls-ca --tls-cert --tls-key", "n1").split()
    coord.ctl_flags = files("--tls-ca --tls-cert --tls-key", "root").split()
    with coord:
        new = Transcript(member.address)
        for command in ["user add root --no-password", "user add billing --no-password", "role add billing",
                        "role grant-permission billing readwrite billing/ --prefix", "user grant-role billing billing",
                        "auth enable"]:
            assert new.quietly(f"{command} {files('--cacert --cert --key', 'root')}").returncode == 0, command
        flags = files("--dest-cacert --dest-cert --dest-key", "billing")
        with old.background(f"make-mirror --prefix billing/ {flags} {member.address}"):
            eventually("the keys are copied", lambda: coord.coordctl("get", "billing/native", check=False).stdout,
                       COPY_SECONDS)


def main():
    require("etcdctl")
    with Etcd() as etcd, Cluster(3) as coord:
        old, new = Transcript(etcd.members[0].address), Transcript(coord.follower().address)
        old.quietly("put other x")
        change_keys(old, 0)
        copy = mirror(old, new, range(1, 6))
        assert "billing/0/99\n" in copy and "billing/4/7" not in copy
        assert not new.quietly("get other").stdout
        assert coord.coordctl("get", "billing/5/7").stdout.strip() == "5"
        coord.coordctl("put", "billing/native", "y")
        # Only additions: a mirror does not repeat the deletes from before it began.
        assert "billing/native\ny\n" in mirror(new, old, range(10, 11))
        mirror_with_a_certificate(old)


if __name__ == "__main__":
    main()
