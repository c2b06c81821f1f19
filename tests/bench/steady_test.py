"""The draw and the verdict of `steady`; a bug in either could let a slow build pass."""

import unittest

from steady.cases import NAMED, draw, judge, medians, select


def side(p50_ms=100, p99_ms=200, fails=0, wrong=0, watched_mb=0):
    return {"p50_ms": p50_ms, "p99_ms": p99_ms, "fails": fails, "wrong": wrong, "watched_mb": watched_mb}


class DrawTest(unittest.TestCase):
    def test_Selection_HasNamesSeedsAndInclusiveRanges(self):
        self.assertEqual(select(["slow-disk", "7", "11-12"]),
                         {"slow-disk": NAMED["slow-disk"], "7": draw(7), "11": draw(11), "12": draw(12)})

    def test_EveryLoad_IsDrawnInAllSurroundings(self):
        for load in "updates", "locks", "zookeeper", "burst":
            cases = [case for case in map(draw, range(5000)) if case.load == load]
            self.assertEqual(len({(case.at, case.users, case.slowing, len(set(case.sync_ms))) for case in cases}), 16)
            self.assertEqual(max((case.sync_ms[1], case.rtt_ms) for case in cases), (100, 150))

    def test_Watchers_AreThousands_AtEachMember_WithAndWithoutUsers(self):
        cases = [case for case in map(draw, range(500)) if case.load == "watchers"]
        self.assertEqual(len({(case.at, case.users) for case in cases}), 4)
        self.assertEqual({case.clients for case in cases}, {1000, 2000, 3000})


class VerdictTest(unittest.TestCase):
    def test_EachLimit_ComesFromTheBetterSide(self):
        for ours, verdict in ((side(130, 400), "ok"), (side(131, 400), "MISSED: p50_ms above 130"),
                              (side(130, 401), "MISSED: p99_ms above 400"), (side(fails=1), "MISSED: fails above 0")):
            self.assertEqual(judge({"coord": ours, "release": side(100, 900), "etcd": side(150, 200)}), verdict)

    def test_QuietWriter_IsAlsoComparedWithItselfAlone(self):
        for ours, release, verdict in (25, 100, "ok"), (26, 100, "MISSED: p50_ms above 25"), (
                16, 8, "MISSED: p50_ms above 15"):
            self.assertEqual(judge({"coord": side(ours) | {"alone_p50_ms": 5}, "release": side(release)}), verdict)

    def test_FastWriter_BesideStarvedWatchers_Misses(self):
        for watched_mb, verdict in (500, "ok"), (499, "MISSED: watched_mb below 500"):
            self.assertEqual(judge({"coord": side(1, 1, watched_mb=watched_mb), "release": side(watched_mb=1000),
                                    "etcd": side(watched_mb=10)}), verdict)

    def test_SideWithAFailure_SetsNoLimit(self):
        self.assertEqual(judge({"coord": side(), "release": side(1, 1, fails=1), "etcd": side()}), "ok")
        self.assertEqual(judge({"coord": side(fails=9), "release": side(fails=1)}), "not counted")

    def test_Miss_IsBelieved_IfMostRunsHaveIt(self):
        good, bad = ({"coord": ours, "release": side()} for ours in (side(), side(p99_ms=5000)))
        self.assertEqual(judge(medians([bad, good, good])), "ok")
        self.assertEqual(judge(medians([bad, good, bad])), "MISSED: p99_ms above 400")

    def test_Failure_Misses_InAnyRun(self):
        runs = [{"coord": side(fails=count), "release": side()} for count in (1, 0, 0)]
        self.assertEqual(judge(medians(runs)), "MISSED: fails above 0")

    def test_WrongResult_Misses_InAnyRunOfAnyCase(self):
        runs = [{"coord": side(wrong=count), "release": side(fails=1)} for count in (0, 1, 0)]
        self.assertEqual(judge(medians(runs)), "MISSED: wrong above 0")


if __name__ == "__main__":
    unittest.main()
