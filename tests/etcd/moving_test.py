"""Follows the manual's "Moving from etcd": a mirror to Coord while etcd is written to, and one back."""

from harness import Cluster, eventually
from reference import Etcd, require
from transcript import Transcript


def change_keys(ctl, number):
    operations = [f"put billing/{number}/{i} {number}" for i in range(100)] + [f"del billing/{number - 1}/7 --prefix"]
    assert ctl.quietly("txn", "\n" + "\n".join(operations) + "\n\n\n").returncode == 0


def mirror(source, destination, numbers):
    with source.background(f"make-mirror --prefix billing/ {destination.endpoint}"):
        for number in numbers:
            change_keys(source, number)
        last = f"billing/last-{numbers.stop}"
        source.quietly(f"put {last} x")
        eventually("the last key has arrived", lambda: destination.quietly(f"get {last}").stdout)
    copy = destination.quietly("get billing/ --prefix").stdout
    assert copy == source.quietly("get billing/ --prefix").stdout
    return copy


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


if __name__ == "__main__":
    main()
