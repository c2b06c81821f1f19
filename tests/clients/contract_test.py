"""The contract's table covers every pair, and its judge notices wrong histories. contract/run runs the table."""

import fnmatch
import itertools
import sys
import unittest
import unittest.mock

from harness import ROOT

sys.path.append(str(ROOT / "jepsen"))

from contract import table  # noqa: E402
from contract.clients import CLIENTS  # noqa: E402
from contract.clusters import judge_refusals  # noqa: E402
from contract.history import RIVAL, Call, Claim, History, Load, Loop, Stubborn  # noqa: E402
from contract.jobs import judge_run  # noqa: E402
from contract.judge import judge  # noqa: E402
from contract.loads import BURST_LOCKS, judge_backlog, judge_burst  # noqa: E402
from contract.loop_judge import judge_loops  # noqa: E402
from contract.network import Gateway, Link  # noqa: E402
from contract.pages import judge_pages  # noqa: E402

FAULT_ROWS = [row for row in table.ROWS if table.code_of(row) == "plain"]


class Table(unittest.TestCase):
    def test_every_client_meets_every_possible_pair(self):
        columns = [table.SURROUNDINGS, table.FAULTS, ["acquiring", "waiting", "holding", "releasing"],
                   list(itertools.product(["lock", "elect"], [False, True]))]
        pairs = {pair for two in itertools.combinations(columns, 2) for pair in itertools.product(*two)}
        for client in CLIENTS:
            met = {pair for row in FAULT_ROWS for moment, _, terms in table.parts_of(row, client)
                   for pair in itertools.combinations([*row.split("/"), moment, terms], 2)}
            self.assertEqual(pairs - met, {(place, "proxy-errors") for place in ("direct", "tls", "distant")})

    def test_each_loop_stays_and_leaves_in_every_fault_and_surroundings(self):
        for client, part in itertools.product(CLIENTS, [*table.SURROUNDINGS, *table.FAULTS]):
            met = {(play.__name__, terms) for row in FAULT_ROWS if part in row.split("/")
                   for play, terms in table.loops_of(row, client)}
            self.assertLessEqual(set(itertools.product(["staying", "leaving"], table.LOOP_TERMS)), met)

    def test_every_row_has_a_holder_with_and_without_a_delay(self):
        for row, client in itertools.product(FAULT_ROWS, CLIENTS):
            delays = {delayed for moment, _, (_, delayed) in table.parts_of(row, client) if moment == "holding"}
            self.assertEqual(delays, {False, True})

    def test_every_client_meets_nesting_pages_other_clusters_and_stubborn_work(self):
        for rows in "nests/*", "*/*-page", "clusters/*", "restore/*", "lingers/*", "overwrites/*", "hurries/*":
            self.assertTrue(rows := fnmatch.filter(table.ROWS, rows))
            for row, client in itertools.product(rows, CLIENTS):
                self.assertTrue(table.concerns(row, client), (row, client))

    def test_a_sample_follows_its_seed_and_is_varied(self):
        rows = table.sample(table.ROWS, 5, 1)
        self.assertEqual(rows, table.sample(table.ROWS, 5, 1))
        self.assertNotEqual(rows, table.sample(table.ROWS, 5, 2))
        self.assertEqual(len({part for row in rows for part in row.split("/")}), 10)

    def test_the_sample_beside_other_tests_has_no_row_that_must_run_alone(self):
        self.assertFalse(any(map(table.runs_alone, table.sample(table.ROWS, 3, table.SEED))))

    def test_successive_turns_cover_every_row(self):
        rows = [row for turn in range(50, 60) for row in table.sample(table.ROWS, 20, 1, turn)]
        self.assertCountEqual(rows[:len(table.ROWS)], table.ROWS)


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


class Judged(unittest.TestCase):
    """The TTL is 10 s, and the fault begins at 100."""

    def check(self, finding, claims_for, right, wrong, **fault):
        """Two histories that differ in one value."""
        self.assertEqual(self.verdict(claims_for(right), **fault), [])
        self.assertIn(finding, "; ".join(self.verdict(claims_for(wrong), **fault)))


class Judge(Judged):
    def verdict(self, claims, **fault):
        return [text for _, text in judge(History(10, began=100, claims=claims, **fault))]

    def test_two_holders(self):
        self.check("at once", lambda at: [holder(105), waiter(at)], 105.1, 104.9)
        self.check("at once", lambda at: [holder(at), waiter(106)], 105, None)
        self.check("at once", lambda at: [loser(115, stopped=at), waiter(110)], 100, 115, **PAUSE)

    def test_a_break(self):
        def broken(successor, lost=102, **changes):
            return [loser(lost or 102, **dict(breaking=100, broken=100, lost=lost) | changes), waiter(successor)]
        self.check("at once", broken, 102.1, 101.9)
        self.check("at once", lambda at: broken(at, stopped=105), 105.1, 104.9)
        self.check("signalled too late", lambda at: broken(104, at), 102, 103)
        self.check("signalled too late", lambda at: broken(106, at, stopped=105, end=105), 102, None)
        self.check("got the lock", lambda at: broken(at, stopped=105), 107, 108)
        self.check("got the lock", lambda at: broken(at, delay=7), 109, 110)
        self.check("skipped", lambda at: broken(at, delay=7), 107, 106)

    def test_a_break_at_a_member_that_lags(self):
        def broken(at):
            return [loser(at, breaking=100, broken=100), waiter(109.5)]
        self.check("signalled too late", broken, 103.5, 104, lagging_until=115)
        self.check("signalled too late", broken, 108.5, 109, lagging_until=115, unreachable_until=115)

    def test_a_write_that_names_no_guard(self):
        def overwriting(error, client="node", **events):
            made = Stubborn(client, "job", 10, code="overwrites")
            like = loser(102, breaking=100, broken=100, write=101, wrote=(101, error), **events)
            made.times, made.details = like.times, like.details
            return [made]
        for wrong in "", "cancelled notApplied":
            self.check("stale guard", overwriting, "staleToken notApplied", wrong)
        self.check("stale guard", lambda at: overwriting("cancelled unknown", "go", stored=at), None, 103)

    def test_writes_in_flight_at_a_release(self):
        def hurrying(last):
            like = holder(101)
            return [Stubborn("go", "job", 10, times=like.times, details=like.details, code="hurries",
                             saves=[""] * 7 + last)]
        for wrong in [], ["staleToken notApplied"]:
            self.check("in flight", hurrying, [""], wrong)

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


def loop(*runs, client="go", events=(), **terms):
    """A run is its start, its stop or None, its token, and optionally more events. It is signalled when it stops."""
    made = Loop(client, "job", 10, **{"kind": "join"} | terms)
    for start, stop, token, *more in runs:
        for event, at in ({"granted": start, "signalled": stop, "stopped": stop} | dict(*more)).items():
            if at is not None:
                made.record(event, f"0 {token}", at)
    for event, value in ({"asked": 90, "settled": 99} | dict(events)).items():
        if value is not None:
            made.record(event, *(value[::-1] if isinstance(value, tuple) else ("", value)))
    return made


def leaver(at, events=(), **terms):
    return loop((91, at, 1), events={"end": at, "ended": at} | dict(events), **terms)


def heir(at, token=2, client=RIVAL, **terms):
    return loop(*[(at, None, token)] * bool(at), client=client, **terms)


def view(*copies):
    made = Loop("go", "job", 10, kind="view", writes=[90, 101])
    for at, text in (91, "5 1 even=0 value=0"), *copies:
        made.record("saw", text, at)
    return [made]


class LoopJudge(Judged):
    def verdict(self, loops, **fault):
        return [text for _, text in judge_loops(History(10, began=100, loops=loops, **fault))]

    def test_two_runs(self):
        self.check("twice", lambda at: [leaver(105), heir(at)], 105.1, 104.9)
        self.check("twice", lambda at: [loop((91, None, 1), events={"killed": 100, "closed": at}), heir(109)], 100, 110)
        self.check("twice", lambda at: [loop((91, at, 1)), heir(110)], 116, 119, **PAUSE)
        self.check("did not grow", lambda token: [leaver(105), heir(106, token)], 2, 1)

    def test_hung_work_may_overlap_only_after_a_loss_and_only_with_another_loop(self):
        hung = 91, 112, 1, {"signalled": 108}
        self.check("twice", lambda code: [loop(hung, code=code), heir(110)], "hangs", "threads", **SILENCE)
        self.check("twice", lambda at: [loop(hung, (at, None, 2), code="hangs")], 113, 111, **SILENCE)
        self.check("twice", lambda at: [leaver(112, code="hangs"), heir(at)], 113, 111)

    def test_a_break_or_a_kill(self):
        def broken(successor, target, stopped=104):
            return [loop((91, stopped, 1, {"signalled": 101}), code="hangs",
                         events={"breaking": (100, target), "broken": 100}), heir(successor)]
        for target in "0 1", "all":
            self.check("twice", lambda at: broken(at, target), 104.1, 103.9)
            self.check("twice", lambda at: broken(at, target, stopped=112), 108, 107)
            self.check("too late", lambda at: broken(at, target), 106, 107)

    def test_nested_work_may_outlast_its_loss_only_without_a_step(self):
        def nested(worked=108, stopped=113, entered=92):
            return [loop((91, stopped, 1, {"entered": entered, "worked": worked}), code="nests-job"), heir(110)]
        self.assertEqual(self.verdict(nested(stopped=109), **SILENCE), [])
        self.check("twice", lambda at: nested(worked=at), 108, 111, **SILENCE)
        self.check("twice", lambda at: nested(stopped=at), 113, None, **SILENCE)
        self.check("never ran", lambda at: nested(entered=at), 92, None, **SILENCE)

    def test_a_break_of_the_inner_hold_alone(self):
        def broken(entered=103, stopped=None):
            return [loop((91, stopped, 1, {"entered": entered}), code="nests-lock", events={"unnested": 100})]
        for wrong in 92, 111:
            self.check("start again", broken, 103, wrong)
        self.check("needlessly", lambda at: broken(stopped=at), None, 104)

    def test_an_interruption(self):
        self.check("needlessly", lambda at: [leaver(105, {"end": at}), heir(106)], 104, 105.5)
        self.check("needlessly", lambda code: [loop((91, 108, 1), code=code), heir(110)], "blocks-stop", "blocks-log",
                   misbehaved_until=112)
        self.check("needlessly", lambda grant: [loop((91, 101, 1), events={"breaking": (100, grant), "broken": 100}),
                                                heir(101)], "0 1", "1 1")
        self.check("evenly", lambda at: [loop((91, None, 1), events={"settled": at})], 99, None)

    def test_a_shard_that_does_not_run_again(self):
        self.check("never ran", lambda at: [leaver(105), heir(at)], 106, None)
        self.check("too late", lambda at: [leaver(105), heir(at)], 110, 112)
        self.check("too late", lambda at: [loop((91, 108, 1)), heir(at)], 134, 136, **OUTAGE)

    def test_a_wait_for_the_worker(self):
        def deploy(at, worker_id="b", back=None):
            return [leaver(101, worker_id="a", return_within=10), heir(at, client="go", worker_id=worker_id),
                    *[loop(worker_id="a", events={"asked": back})] * bool(back)]
        self.check("did not wait", deploy, 111.1, 110)
        self.check("too late", deploy, 116, 118)
        self.check("too late", lambda at: deploy(at, "a"), 102, 111)
        self.check("another id", lambda back: deploy(112, back=back), 113, 103)

    def test_a_failure(self):
        def poisoned(reported=101, shown="0 failing", **events):
            return [loop((91, 101, 1, {"signalled": None, "failed": 101, "reported": reported}), (102, None, 1),
                         worker_id="a", events={"shown": (105, shown), **events})]
        self.check("handler", poisoned, 101, None)
        self.check("did not show", lambda shown: poisoned(shown=shown), "0 failing", "0 failing, 1 hung")
        self.check("gave up", lambda at: poisoned(ended=at), None, 101)
        self.check("did not end", lambda at: [leaver(105, {"exit": 105, "closed": at}), heir(106)], 106, None)

    def test_a_shard_that_keeps_failing(self):
        def sick(until):
            runs = [(start, at, 1, {"signalled": None, "failed": at, "reported": at})
                    for start, at in ((91, 101), (102, until))]
            return [loop(*runs, worker_id="a", return_within=10, events={"sick": 99}),
                    heir(until + 1, client="go", worker_id="b")]
        self.check("stayed", sick, 158, 160)
        self.check("another id", sick, 111, 108)

    def test_views(self):
        right = "6 1 odd=1 value=1"
        self.check("one revision", lambda text: view((102, text)), right, "6 1 even=0 odd=1 value=1")
        self.check("went back", lambda text: view((102, text)), right, "4 1 odd=1 value=1")
        self.check("catch up", lambda at: view((at, right)), 111, 113)
        self.check("as current", lambda at: view((at, "5 0 even=0 value=0"), (116, right)), 108, 114, **SILENCE)


def key_call(kind, **events):
    made = claim(**{"asked": 100.1} | events)
    made.kind = kind
    return {"key_calls": [made]}


class PageJudge(Judged):
    def verdict(self, records, paged_until=112):
        return [text for _, text in judge_pages(History(10, began=100, paged_until=paged_until, **records))]

    def test_a_success_during_the_page(self):
        for kind in "put", "get":
            self.check("result", lambda at: key_call(kind, ended=at), 113, 111)
        for records in "claims", "calls":
            self.check("grant", lambda at: {records: [claim(asked=101, granted=at)]}, 113, 111)

    def test_a_call_that_is_not_retried(self):
        for wrong in "notFound", "unsupported":
            self.check("not retried", lambda code: key_call("get", ended=(105, code)), "unreachable", wrong)
        self.check("not retried", lambda code: key_call("put", ended=(103, code)), "", "unreachable", paged_until=102)
        self.check("not return", lambda at: key_call("put", ended=at), 113, None)

    def test_a_watch_that_ends_or_misses_a_change(self):
        for wrong in 99, None:
            self.check("outlast", lambda at: key_call("watch", served=at), 113, wrong)
        self.check("outlast", lambda at: key_call("watch", served=113, ended=at), None, 114)


class Gateways(unittest.TestCase):
    def test_only_a_greeting_passes_a_page(self):
        client = unittest.mock.Mock(is_closing=lambda: False)
        http, native = Gateway(link := Link(), client), Gateway(link, client)
        self.assertTrue(http.passes_request(put := b"PUT /v1/kv/a HTTP/1.1\r\n") and native.passes_request(b"\0"))
        link.page = b"page"
        self.assertFalse(http.passes_request(put) or http.passes_request(b"body") or native.passes_request(b"\0"))
        self.assertFalse(http.passes_response(b"late"))
        self.assertEqual(client.write.call_args_list, [((b"page",),)] * 3)
        self.assertTrue(http.passes_request(b"GET /v1/members? HTTP/1.1\r\n") and http.passes_response(b"members"))


class RefusalJudge(Judged):
    REFUSED = 130, "wrongCluster notApplied"

    def verdict(self, records):
        return [text for _, text in judge_refusals(History(10, began=100, refused_by=140, **records))]

    def test_each_kind_of_call_must_end_with_wrong_cluster_in_time(self):
        for records, (finding, wrong) in itertools.product(["claims", "loops", "calls", "key_calls"], [
                ("kept waiting", None), ("too late", (141, "wrongCluster")), ("did not end", (130, "unreachable")),
                ("did not end", (130, "")), ("did not end", (99, "wrongCluster"))]):
            self.check(finding, lambda ended: {records: [claim(asked=90, ended=ended)]}, self.REFUSED, wrong)

    def test_a_grant_of_another_cluster(self):
        self.check("unsafe", lambda at: {"claims": [claim(granted=at, ended=self.REFUSED)]}, None, 101)
        self.check("unsafe", lambda at: {"loops": [loop((at, 120, 1), events={"ended": self.REFUSED})]}, 91, 115)


def load(served, failed=()):
    made = Load("go", "go", 10)
    for event, times in ("asked", [90]), ("served", served), ("failed", failed):
        for at in times:
            made.record(event, at=at)
    return made


class BacklogJudge(Judged):
    def verdict(self, reads):
        return list(judge_backlog(reads, rate=100, returned=100))

    def test_a_client_that_does_not_recover(self):
        self.check("failed", lambda at: load(range(100, 116), [at]), 109, 111)
        self.check("served only", lambda until: load(range(100, until)), 116, 112)


class BurstJudge(Judged):
    def verdict(self, locks):
        return list(judge_burst(locks))

    def test_a_lock_that_is_missing(self):
        self.check("1 locks", lambda last: load([91] * (BURST_LOCKS - 1) + [last]), 149, 151)
        self.check("lost", lambda failed: load([91] * BURST_LOCKS, failed), [], [92])


class JobJudge(unittest.TestCase):
    FIRST = [("granted", "5 1 k", 1), ("completed", "", 2), ("ended", "", 3)]
    SECOND = [("granted", "6 2 k", 4), ("completed", "", 5), ("ended", "", 6)]

    def verdict(self, *histories, may_repeat=True, **run):
        calls = [Call("go", "job#1", 10) for _ in histories]
        for call, events in zip(calls, histories):
            for event in events:
                call.record(*event)
        return "; ".join(judge_run(calls, {"key": "k", "outcome": "done", "attempts": 1} | run, may_repeat))

    def test_it_notices_each_violation(self):
        killed = [*self.FIRST[:2], ("killed",)]
        self.assertEqual(self.verdict(killed, self.SECOND, [("ended", "", 6)], attempts=2), "")
        self.assertIn("repeated", self.verdict(killed, self.SECOND, attempts=2, may_repeat=False))
        self.assertIn("did not grow", self.verdict(self.FIRST, self.FIRST))
        self.assertIn("different runs", self.verdict(self.FIRST, key="other"))
        self.assertIn("without complete work", self.verdict(self.FIRST[::2]))
        self.assertIn("twice", self.verdict(self.FIRST * 2))
        self.assertIn("before the run was done", self.verdict(self.FIRST, outcome="lost"))
        self.assertIn("before the run was done", self.verdict(self.FIRST, [("ended", "", 1.5)]))
        self.assertIn("after the run was done", self.verdict(self.FIRST, self.SECOND))
        self.assertIn("gave up", self.verdict(killed, [("ended", "noQuorum")], outcome="lost"))


if __name__ == "__main__":
    unittest.main()
