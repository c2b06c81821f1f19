"""Results decides whether a comparison meets its requirements; a bug in it could let every comparison pass."""

import unittest

from results import Results


class ResultsTest(unittest.TestCase):
    def setUp(self):
        self.results = Results(["coord", "etcd"])
        self.add("coord", (1000, 20, 70, 0), (900, 10, 100, 0), (800, 30, 80, 0))
        self.add("etcd", (100, 50, 140, 0), (90, 60, 200, 1), (120, 40, 150, 2))

    def add(self, side, *runs):
        for run in runs:
            self.results.add("put@1", side, dict(zip(["ops_s", "p50_us", "max_us", "fails"], run)))

    def test_Summary_HasMediansMaximaAndRatios(self):
        self.assertEqual(self.results.summary("put@1"), {
            "coord": {"ops_s": 900, "p50_us": 20, "max_us": 100, "fails": 0},
            "etcd": {"ops_s": 100, "p50_us": 50, "max_us": 200, "fails": 3},
            "coord/etcd": {"ops_s": 10, "p50_us": 0.4, "max_us": 0.5, "fails": 0}})

    def test_EvenNumberOfRuns_AveragesTheMiddleTwo(self):
        self.add("coord", (9, 1, 1, 0))
        self.assertEqual(self.results.summary("put@1")["coord"]["ops_s"], 850)

    def test_Requirement_IsMissed_IfTooHighOrUnmeasured(self):
        met = ["put@1:etcd:10", "put@1:etcd:2.5:p50"]
        self.assertEqual(self.results.missed(met), [])
        for missed in "put@1:etcd:10.01", "put@1:etcd:2.6:p50", "put@2:etcd:1", "put@1:zookeeper:1":
            self.assertEqual(len(self.results.missed([met[0], missed, met[1]])), 1, missed)

    def test_RequirementOfProcessorTime_IsMet_ByTheCheaperSide(self):
        self.results.add("http/get@9", "coord", {"members_cpu_us": 40})
        self.results.add("http/get@9", "etcd", {"members_cpu_us": 160})
        self.assertEqual(self.results.missed(["http/get@9:etcd:4:cpu", "http/get@9:etcd:5:cpu"]),
                         ["not reached: http/get@9:etcd:5:cpu (it is 4.00)"])


if __name__ == "__main__":
    unittest.main()
