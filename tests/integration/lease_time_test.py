"""TTLs on real processes: what restarts do to them, and that an outage of the quorum does not use them up."""

import time
import unittest

from harness import STEADY, Cluster, eventually, slow


def grant(member, ttl):
    lease = member.request("POST", f"/v1/leases?ttl={ttl}").json()["id"]
    return f"/v1/leases/{lease}"


class LeaseTime(unittest.TestCase):
    def test_restart_starts_the_ttl_again(self):
        with Cluster(1, STEADY) as cluster:
            (member,) = cluster.members
            lease = grant(member, "60s")
            eventually("time passes", lambda: member.request("GET", lease).json()["remaining_ms"] < 56_000)
            member.request("PUT", "/v1/kv/k", "records the clock")
            member.stop()
            cluster.start()
            self.assertGreater(member.request("GET", lease).json()["remaining_ms"], 56_100)

    @slow
    def test_lease_outlives_a_lost_quorum_and_then_ends(self):
        with Cluster() as cluster:
            leader = cluster.leader()
            lease = grant(leader, "6s")
            others = [member for member in cluster.members if member is not leader]
            for member in others:
                member.kill()
            time.sleep(7)  # the outage
            others[0].start()

            def once_it_answers():
                response = leader.request("GET", lease)
                return response if response.status < 500 else None
            self.assertGreater(eventually("the quorum is back", once_it_answers).json().get("remaining_ms", 0), 0)
            eventually("the lease ends", lambda: leader.request("GET", lease).status == 404)


if __name__ == "__main__":
    unittest.main()
