"""The contract's table covers every pair, and its judge notices wrong histories. contract/run runs the table."""

import itertools
import sys
import unittest

from harness import ROOT

sys.path.append(str(ROOT / "jepsen"))

from contract import table  # noqa: E402
from contract.clients import CLIENTS  # noqa: E402
from contract.history import RIVAL, Claim, History  # noqa: E402
from contract.judge import judge  # noqa: E402


class Table(unittest.TestCase):
    def test_every_client_meets_every_possible_pair(self):
        columns = [table.SURROUNDINGS, table.FAULTS, ["acquiring", "waiting", "holding", "releasing"],
                   list(itertools.product(["lock", "elect"], [False, True]))]
        pairs = {pair for two in itertools.combinations(columns, 2) for pair in itertools.product(*two)}
        for client in CLIENTS:
            met = {pair for row in table.ROWS for moment, _, terms in table.parts_of(row, client)
                   for pair in itertools.combinations([*row.split("/"), moment, terms], 2)}
            self.assertEqual(pairs - met, {(place, "proxy-errors") for place in ("direct", "tls", "distant")})

    def test_every_row_has_a_holder_with_and_without_a_delay(self):
        for row, client in itertools.product(table.ROWS, CLIENTS):
            delays = {delayed for moment, _, (_, delayed) in table.parts_of(row, client) if moment == "holding"}
            self.assertEqual(delays, {False, True})

    def test_a_sample_follows_its_seed_and_is_varied(self):
        rows = table.sample(table.ROWS, 5, 1)
        self.assertEqual(rows, table.sample(table.ROWS, 5, 1))
        self.assertNotEqual(rows, table.sample(table.ROWS, 5, 2))
        self.assertEqual(len({part for row in rows for part in row.split("/")}), 10)

    def test_successive_turns_cover_every_row(self):
        rows = [row for turn in range(50, 56) for row in table.sample(table.ROWS, 17, 1, turn)]
        self.assertCountEqual(rows, table.ROWS)


def claim(client="go", delay=0, wait=0, **events):
    """An event is a time, a time and a detail, or None if it did not occur."""
    made = Claim(client, "job", 10, delay=delay, wait=wait)
    for event, value in events.items():
        if value is not None:
            at, detail = value if isinstance(value, tuple) else (value, "")
            made.record(event, detail, at)
    return made


def holder(until, **changes):
    return claim(**dict(asked=90, granted=(91, "1"), end=until, stopped=until, ended=until) | changes)


def loser(at, **changes):
    return holder(at, **dict(end=None, lost=at, ended=(at, "sessionExpired")) | changes)


def waiter(granted_at, client=RIVAL, **changes):
    return claim(client, **dict(asked=99, queued=99, granted=granted_at and (granted_at, "2")) | changes)


SILENCE = {"unreachable_until": 115}
OUTAGE = SILENCE | {"outage_until": 115}
PAUSE = SILENCE | {"paused_until": 115}


class Judge(unittest.TestCase):
    """The TTL is 10 s, and the fault begins at 100."""

    def check(self, finding, claims_for, right, wrong, **fault):
        """Two histories that differ in one value."""
        def verdict(value):
            return [text for _, text in judge(History(10, began=100, claims=claims_for(value), **fault))]
        self.assertEqual(verdict(right), [])
        self.assertIn(finding, "; ".join(verdict(wrong)))

    def test_two_holders(self):
        self.check("at once", lambda at: [holder(105), waiter(at)], 105.1, 104.9)
        self.check("at once", lambda at: [holder(at), waiter(106)], 105, None)
        self.check("at once", lambda at: [loser(115, stopped=at), waiter(110)], 100, 115, **PAUSE)
        self.check("at once", lambda at: [loser(at, breaking=100, broken=100), waiter(100)], 102, 103)

    def test_a_late_or_missing_signal(self):
        self.check("signalled too late", lambda at: [loser(108, lost=at), waiter(110)], 109, 111, **SILENCE)
        self.check("signalled too late", lambda at: [loser(100, lost=at), waiter(110)], 116, 119, **PAUSE)
        self.check("without a signal", lambda at: [loser(108, lost=at)], 108, None, **SILENCE)
        self.check("counted as held", lambda seen: [loser(108, lost=(108, seen))], "", "held", **SILENCE)
        for wrong in "", "cancelled unknown":
            self.check("not report", lambda error: [loser(108, ended=(108, error))], "lockLost", wrong, **SILENCE)

    def test_fencing(self):
        refused = 117, "staleToken notApplied"
        self.check("token", lambda token: [holder(105, granted=(91, token)), waiter(106)], "1", "2")
        self.check("stale guard", lambda result: [loser(108, write=116, wrote=result)], refused, 117, **SILENCE)
        self.check("stale guard", lambda at: [loser(108, write=116, wrote=refused, stored=at)], None, 118, **SILENCE)

    def test_the_delay(self):
        self.check("skipped", lambda at: [loser(106, delay=7), waiter(at)], 117, 107, **SILENCE)
        self.check("skipped", lambda at: [loser(106, delay=7), waiter(at)], 123, 116, **OUTAGE)
        self.check("too late", lambda at: [holder(105, delay=7), waiter(at)], 106, 112)

    def test_a_needless_loss(self):
        self.check("needlessly", lambda ending: [ending(108)], holder, loser)
        self.check("needlessly", lambda ending: [ending(108)], holder, loser, unreachable_until=102)
        self.check("needlessly", lambda at: [loser(at)], 106, 101, **OUTAGE)
        self.check("needlessly", lambda at: [loser(117, granted=(at, "1"))], 91, 116, **OUTAGE)

    def test_a_lock_that_does_not_pass_on(self):
        self.check("never got", lambda at: [holder(105), waiter(at)], 106, None)
        self.check("too late", lambda at: [loser(108, delay=7), waiter(at)], 141, 143, **OUTAGE)
        self.check("not return", lambda at: [holder(105, ended=at)], 110, None)

    def test_an_abandoned_claim_that_blocks(self):
        self.check("too late", lambda at: [holder(101), waiter(at)], 116, 125, **OUTAGE)
        self.check("too late", lambda at: [waiter(None, "go", end=101, ended=101), waiter(at)], 116, 125, **OUTAGE)
        self.check("too late", lambda at: [claim(asked=100, ended=105), waiter(at, "go", asked=120, queued=None)],
                   121, 125, **OUTAGE)

    def test_only_a_client_that_closed_without_a_quorum_may_leave_a_claim(self):
        self.check("too late", lambda at: [holder(101, closed=at), waiter(125)], 106, None, **OUTAGE)
        self.check("too late", lambda at: [holder(101, closed=102), waiter(at)], 102, 111)

    def test_a_wait_that_ends_at_the_wrong_time(self):
        self.check("gave up", lambda at: [waiter(None, "go", wait=3, ended=at)], 102, 101, **OUTAGE)
        self.check("outlasted", lambda at: [waiter(None, "go", wait=3, ended=at)], 103, 105, **OUTAGE)
        self.check("outlasted", lambda at: [waiter(None, "go", end=101, ended=at)], 102, None)


if __name__ == "__main__":
    unittest.main()
