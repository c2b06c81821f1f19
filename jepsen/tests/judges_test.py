#!/usr/bin/env python3
"""Each judge accepts valid histories, and rejects each kind of violation."""

from __future__ import annotations

import copy
import itertools
import math
import sys
import unittest
from pathlib import Path
from typing import Any, Callable

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "jepsen"), str(ROOT / "tests/support")]

from judges import counters, groups, holds, keys, leases, outcomes, watches  # noqa: E402
from judges.history import Break, Finding, History, Operation, parse  # noqa: E402
from workloads import WORKLOADS  # noqa: E402

Json = dict[str, Any]
OK = "ok"


numbers = itertools.count(1)


def op(name: str, start: float, end: float, call: Json, answer: Json | None = None, outcome: str = OK) -> Operation:
    return Operation(f"c1.{next(numbers)}", name, call, start, end, outcome, answer or {})


def record(value: str, revision: int, version: int = 1, created: int | None = None) -> Json:
    return {"value": value, "revision": revision, "created": created or revision, "version": version}


def put(start: float, end: float, value: str | None, revision: int, before: Json | None = None,
        outcome: str = OK, key: str = "k", **call: Any) -> Operation:
    answer = {"revision": revision, "succeeded": True, "before": {key: before}} if outcome == OK else {"error": "x"}
    return op("write", start, end, {"put": {key: value}, **call}, answer, outcome)


def cas(start: float, end: float, expected: str | None, value: str, revision: int, succeeded: bool = True,
        current: Json | None = None) -> Operation:
    answer: Json = {"revision": revision, "succeeded": succeeded}
    if not succeeded:
        answer["before"] = {"k": current}
    return op("write", start, end, {"expect": {"k": expected}, "put": {"k": value}}, answer)


def get(start: float, end: float, seen: Json | None, revision: int, key: str = "k") -> Operation:
    return op("read", start, end, {"key": key}, {"revision": revision, "records": {key: seen}})


class Judged(unittest.TestCase):
    judge: Callable[[History], list[Finding]]

    def accepts(self, *operations: Operation) -> None:
        findings = type(self).judge(History(operations))
        self.assertEqual([finding.text for finding in findings], [])

    def rejects(self, words: str, *operations: Operation) -> None:
        findings = type(self).judge(History(operations))
        self.assertTrue(any(words in finding.text for finding in findings),
                        f"no '{words}' in {[finding.text for finding in findings]}")

    def notices_changes(self, good: list[Operation], but: Callable[[Operation, Any], bool]) -> None:
        """Changes each field of each response in turn; every change must be rejected, unless `but` exempts it."""
        self.accepts(*good)
        for operation in good:
            for change in changes(operation.answer):
                if but(operation, change):
                    continue
                with self.subTest(operation=operation, change=change):
                    wrong = copy.copy(operation)
                    wrong.answer = change
                    history = History([wrong if other is operation else other for other in good])
                    self.assertNotEqual(type(self).judge(history), [])


class Keys(Judged):
    judge = staticmethod(keys.judge)

    def test_writes_and_reads_in_order(self) -> None:
        self.accepts(put(1, 2, "a", 1), get(3, 4, record("a", 1), 1), put(5, 6, "b", 2, record("a", 1)),
                     cas(7, 8, "b", "c", 3), get(9, 10, record("c", 3, 3, 1), 3),
                     put(11, 12, None, 4, record("c", 3, 3, 1)), get(13, 14, None, 4),
                     put(15, 16, "d", 5), get(17, 18, record("d", 5), 5))

    def test_concurrent_operations_in_any_order(self) -> None:
        self.accepts(put(1, 9, "a", 2, record("b", 1)), put(2, 8, "b", 1), get(1, 9, None, 0),
                     get(10, 11, record("a", 2, 2, 1), 2))

    def test_stale_read(self) -> None:
        self.rejects("took effect before", put(1, 2, "a", 1), put(3, 4, "b", 2, record("a", 1)),
                     get(5, 6, record("a", 1), 1), get(7, 8, record("b", 2, 2, 1), 2))

    def test_stale_read_that_claims_a_new_revision(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 1), put(3, 4, "b", 2, record("a", 1)), get(5, 6, record("a", 1), 2))

    def test_lost_write(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 1), get(5, 6, None, 2))

    def test_lost_write_under_another_one(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 1), put(3, 4, "b", 2, None), get(5, 6, record("b", 2), 2))

    def test_lost_write_that_only_the_version_shows(self) -> None:
        self.rejects("version", put(1, 2, "a", 1), cas(3, 4, "a", "b", 2), get(5, 6, record("b", 2, 1, 1), 2))

    def test_delete_that_returns_no_record(self) -> None:
        delete = op("write", 3, 4, {"put": {"k": None}}, {"revision": 2, "succeeded": True, "existed": True})
        self.accepts(put(1, 2, "a", 1), delete, get(5, 6, None, 2))
        self.rejects("expected no value", put(1, 2, "a", 1), delete, get(5, 6, record("a", 1), 2))

    def test_count_of_a_list(self) -> None:
        def listed(count: int) -> Operation:
            return op("read", 3, 4, {"prefix": "k"}, {"revision": 1, "count": count, "records": {"k": record("a", 1)}})
        self.accepts(put(1, 2, "a", 1), listed(1))
        self.rejects("their count was 2", put(1, 2, "a", 1), listed(2))

    def test_value_from_nowhere(self) -> None:
        self.rejects("nobody wrote", put(1, 2, "a", 1), get(3, 4, record("z", 2), 2))

    def test_cas_that_should_have_failed(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 1), cas(3, 4, "z", "b", 2), put(0, 9, "z", 3, record("b", 2, 2, 1)),
                     get(10, 11, record("z", 3, 3, 1), 3))

    def test_cas_that_should_have_succeeded(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 1), put(1, 9, "z", 5, record("a", 1)),
                     cas(3, 4, "a", "b", 2, False, record("z", 5, 2, 1)), get(10, 11, record("z", 5, 2, 1), 5))

    def test_unknown_outcome_may_take_effect_late_or_never(self) -> None:
        lost = put(1, 2, "a", 0, outcome="unknown")
        self.accepts(lost, get(3, 4, None, 0), get(8, 9, record("a", 7), 7))
        self.accepts(lost, get(3, 4, None, 0))

    def test_unknown_outcome_takes_effect_once(self) -> None:
        self.rejects(", expected", put(1, 2, "a", 0, outcome="unknown"), get(3, 4, record("a", 1), 1),
                     put(5, 6, "b", 2, record("a", 1)), get(7, 8, record("a", 3, 3, 1), 3))

    def test_unknown_outcome_seen_before_it_was_asked_for(self) -> None:
        self.rejects("took effect before", get(1, 2, record("a", 1), 1), put(3, 4, "a", 0, outcome="unknown"))

    def test_unknown_delete(self) -> None:
        lost = put(3, 4, None, 0, outcome="unknown")
        self.accepts(put(1, 2, "a", 1), lost, get(5, 6, record("a", 1), 1), get(7, 8, None, 2))
        self.rejects(", expected", put(1, 2, "a", 1), lost, get(5, 6, None, 2), get(7, 8, record("a", 1), 3))

    def test_write_that_was_reported_as_not_applied(self) -> None:
        self.accepts(put(1, 2, "a", 0, outcome="notApplied"), get(3, 4, None, 0))
        self.rejects("not applied", put(1, 2, "a", 0, outcome="notApplied"), get(3, 4, record("a", 1), 1))

    def test_two_writes_of_one_revision(self) -> None:
        self.rejects("both have revision", put(1, 2, "a", 1), put(1, 2, "b", 1, key="l"),
                     get(3, 4, record("a", 1), 1), get(3, 4, record("b", 1), 1, "l"))

    def test_last_write_that_nobody_read(self) -> None:
        self.rejects("nobody read", put(1, 2, "a", 1))

    def test_missing_element_of_a_list(self) -> None:
        def listed(records: Json) -> Operation:
            return op("read", 5, 6, {"prefix": "s/"}, {"revision": 2, "more": False, "records": records})
        one, two = put(1, 2, "a", 1, key="s/a"), put(3, 4, "b", 2, key="s/b")
        self.accepts(one, two, listed({"s/a": record("a", 1), "s/b": record("b", 2)}))
        self.rejects(", expected", one, two, listed({"s/b": record("b", 2)}))

    def test_half_a_transaction(self) -> None:
        lost = op("write", 1, 2, {"put": {"x": "1", "y": "2"}}, outcome="unknown")
        self.accepts(lost, get(3, 4, record("1", 1), 1, "x"), get(3, 4, record("2", 1), 1, "y"))
        self.rejects(", expected", lost, get(3, 4, record("1", 1), 1, "x"), get(3, 4, None, 1, "y"))

    def test_every_changed_answer_is_noticed(self) -> None:
        good = [put(1, 2, "a", 1), cas(3, 4, "a", "b", 2), get(5, 6, record("b", 2, 2, 1), 2),
                put(7, 8, "c", 3, record("b", 2, 2, 1)), cas(9, 10, "a", "d", 3, False, record("c", 3, 3, 1)),
                put(11, 12, None, 4, record("c", 3, 3, 1)), get(13, 14, None, 4), put(15, 16, "e", 5),
                get(17, 18, record("e", 5), 5), get(19, 20, record("e", 5), 5)]
        # Nothing can show that no other write came before the last read.
        self.notices_changes(good, but=lambda operation, change: operation is good[-1])


def changes(answer: Any) -> list[Any]:
    """Every answer that differs from this one in one place."""
    if isinstance(answer, dict):
        return [{**answer, name: change} for name, value in answer.items() for change in changes(value)]
    if isinstance(answer, bool):
        return [not answer]
    if isinstance(answer, int):
        return [answer - 1, answer + 1]
    return ["other"] if isinstance(answer, str) else [record("a", 1)]


class Bank(Judged):
    judge = staticmethod(keys.judge_bank)

    def test_sum(self) -> None:
        def accounts(*values: str) -> Operation:
            return op("read", 1, 2, {"prefix": "b/"}, {"records": {
                f"b/{number}": record(value, 1) for number, value in enumerate(values)}})
        self.accepts(accounts("90 x", "110 y"), accounts("100 x"), accounts("100 x", "100 y"))
        self.rejects("saw 190", accounts("90 x", "100 y"), accounts("90 x", "110 y"))
        self.rejects("nobody")


class Counters(Judged):
    judge = staticmethod(counters.judge)

    @staticmethod
    def add(start: float, end: float, number: int, revision: int, outcome: str = OK) -> Operation:
        return op("increment", start, end, {"key": "k"},
                  {"number": number, "revision": revision} if outcome == OK else {}, outcome)

    def test_each_counts_once(self) -> None:
        self.accepts(self.add(1, 2, 1, 1), self.add(3, 4, 2, 2), get(5, 6, record("2", 2), 2))
        self.rejects("at most 0 more", self.add(1, 2, 1, 1), self.add(3, 4, 3, 3), get(5, 6, record("3", 3), 3))
        self.rejects("at least", self.add(1, 2, 1, 1), self.add(3, 4, 1, 2), get(5, 6, record("1", 2), 2))
        self.rejects("at least", self.add(1, 2, 1, 1), self.add(3, 4, 2, 2), get(5, 6, record("1", 3), 3))
        self.rejects("nobody read", self.add(1, 2, 1, 1))

    def test_unknown_counts_once_or_never(self) -> None:
        lost = self.add(1, 2, 0, 0, "unknown")
        self.accepts(lost, self.add(3, 4, 1, 1), get(5, 6, record("1", 1), 1))
        self.accepts(lost, self.add(3, 4, 2, 2), get(5, 6, record("2", 2), 2))
        self.accepts(lost, self.add(3, 4, 1, 1), get(5, 6, record("2", 2), 2))
        self.rejects("at most 1 more", lost, self.add(3, 4, 3, 3), get(5, 6, record("3", 3), 3))
        self.rejects("at least", lost, self.add(3, 4, 2, 2), self.add(5, 6, 2, 3), get(7, 8, record("2", 3), 3))

    def test_every_changed_answer_is_noticed(self) -> None:
        good = [self.add(1, 2, 1, 1), self.add(3, 4, 2, 2), get(5, 6, record("2", 2), 2), self.add(7, 8, 3, 3),
                get(9, 10, record("3", 3), 3)]
        # Of records, only the values are judged here.
        self.notices_changes(good, but=lambda operation, change: operation is good[-1] or change["revision"] == 0 or (
            "records" in change and change["records"]["k"]["value"] == "2"))

    def test_refused_never_counts(self) -> None:
        self.rejects("at most 0 more", self.add(1, 2, 0, 0, "notApplied"), get(3, 4, record("1", 1), 1))


class Holds(Judged):
    judge = staticmethod(holds.judge)

    @staticmethod
    def grant(start: float, end: float, token: int, **call: Any) -> Operation:
        return op("lock", start, end, {"name": "k", **call}, {"token": token})

    @staticmethod
    def release(start: float, end: float, token: int, held_until: float) -> Operation:
        return op("release", start, end, {"name": "k", "token": token, "held_until": int(held_until * 1e9)})

    def test_one_after_the_other(self) -> None:
        self.accepts(self.grant(1, 2, 10), put(2.1, 2.2, "a", 11, guard=10), self.release(3, 4, 10, 2.5),
                     self.grant(1, 5, 20), put(5.1, 5.2, "b", 21, guard=20), self.release(6, 7, 20, 5.5))

    def test_two_holders(self) -> None:
        self.rejects("still held it", self.grant(1, 2, 10), self.release(8, 9, 10, 7), self.grant(1, 5, 20))

    @staticmethod
    def judged_after(broken: Break, *operations: Operation) -> str:
        history = History(operations)
        history.breaks = [broken]
        return "\n".join(finding.text for finding in holds.judge(history))

    def test_successor_of_a_broken_holder(self) -> None:
        for hold in ("k", 10), None:  # a break, and a kill
            def judged(lets_go: float, successor: float) -> str:
                return self.judged_after(Break(3, 3.1, hold), self.grant(1, 2, 10), self.release(lets_go, 9, 10, 4),
                                         self.grant(1, successor, 20))
            self.assertIn("still held it", judged(lets_go=4.2, successor=3.5))
            self.assertIn("still held it", judged(lets_go=4.2, successor=4.1))
            self.assertEqual(judged(lets_go=4.2, successor=4.25), "")
            self.assertEqual(judged(lets_go=8, successor=4.5), "")  # it hangs beyond its TTL

    def test_write_with_a_broken_token(self) -> None:
        def judged(broken: Break) -> str:
            return self.judged_after(broken, self.grant(1, 2, 10), put(4, 5, "a", 12, guard=10))
        self.assertIn("had been broken", judged(Break(3, 3.9, ("k", 10))))
        for broken in Break(3, 4.1, ("k", 10)), Break(3, 3.9, ("other", 10)), Break(3, 3.9):
            self.assertEqual(judged(broken), "")

    def test_vacancy_after_a_break(self) -> None:
        def judged(broken: Break) -> str:
            vacant = op("leader", 3, 3.5, {"name": "k"}, {"token": None})
            return self.judged_after(broken, self.grant(1, 2, 10), vacant, self.release(5, 6, 10, 4))
        for broken in Break(3.4, 3.9, ("k", 10)), Break(2, 2.1), Break(0, math.inf):
            self.assertEqual(judged(broken), "")
        for broken in Break(3.6, 3.9, ("k", 10)), Break(2, 2.1, ("k", 9)), Break(0, 0.9):
            self.assertIn("nobody leads", judged(broken))

    def test_token_twice(self) -> None:
        self.rejects("was given to", self.grant(1, 2, 10), self.release(3, 4, 10, 2), self.grant(1, 5, 10))

    def test_token_that_shrinks(self) -> None:
        self.rejects("took effect before", self.grant(1, 2, 20), self.release(3, 4, 20, 2), self.grant(5, 6, 10))

    def test_write_with_a_stale_token(self) -> None:
        self.rejects("had been granted", self.grant(1, 2, 10), self.grant(1, 5, 20), put(5, 6, "a", 21, guard=10))
        self.rejects("been released", self.grant(1, 2, 10), self.release(3, 4, 10, 2), put(5, 6, "a", 21, guard=10))
        self.accepts(self.grant(1, 2, 10), self.grant(1, 5, 20), put(5, 6, "a", 0, guard=10, outcome="notApplied"))

    def test_tokens_that_are_places_in_a_queue(self) -> None:
        first, second = self.grant(1, 2, 10), self.grant(1, 5, 11)
        first.answer["revision"], second.answer["revision"] = 11, 20
        self.accepts(first, second, put(3, 4, "a", 12, guard=10), put(6, 7, "b", 21, guard=11))
        self.rejects("had been granted", first, second, put(3, 6, "a", 21, guard=10))

    def test_key_that_is_gone_after_a_renewal(self) -> None:
        def refused(at: float) -> Operation:
            attempt = op("lock", 1, at, {"name": "k"}, {"error": "staleToken"}, "notApplied")
            attempt.observed = [{"at": at, "observed": "keyGone", "leased_until": int(3e9)}]
            return attempt
        self.accepts(refused(3.1))
        self.rejects("before its lease could expire", refused(2.9))

    def test_leaders(self) -> None:
        def leads(start: float, end: float, token: int, value: str) -> Operation:
            return op("leader", start, end, {"name": "k"}, {"token": token, "value": value})
        first, over = self.grant(1, 2, 10, value="a"), self.release(5, 6, 10, 4)
        self.accepts(first, leads(3, 4, 10, "a"), over)
        self.rejects("is wrong", first, leads(3, 4, 10, "b"), over)
        self.rejects("is wrong", first, leads(3, 4, 11, "a"), over)
        self.rejects("had resigned", first, over, leads(7, 8, 10, "a"))
        self.rejects("took effect before", first, over, self.grant(7, 8, 20, value="b"), leads(9, 10, 10, "a"))

    def test_observer(self) -> None:
        def observe(*seen: tuple[int, str] | None, at: float = 8) -> Operation:
            observer = op("observe", 0, 9, {"name": "k"})
            observer.observed = [{"observed": "nobody"} if leader is None else
                                 {"observed": "leader", "token": leader[0], "value": leader[1], "at": at}
                                 for leader in seen]
            return observer
        grants = [self.grant(1, 2, 10, value="a"), self.release(3, 4, 10, 2.5), self.grant(5, 6, 20, value="b")]
        self.accepts(*grants, observe((10, "a"), None, (20, "b"), None))
        self.accepts(*grants, observe(None, (20, "b")))
        self.rejects("after 20 did", *grants, observe((20, "b"), (10, "a")))
        self.rejects("had gone", *grants, observe((10, "a"), None, (10, "a")))
        self.rejects("is wrong", *grants, observe((10, "b")))
        # b won token 15 without learning of it, lost its session, and queued again.
        self.accepts(*grants, observe((10, "a"), (15, "b"), (20, "b")))
        self.rejects("is wrong", *grants, observe((9, "b")))
        self.rejects("is wrong", *grants, observe((21, "b")))
        self.rejects("is wrong", *grants, observe((15, "b"), at=4.5))
        write = op("write", 2, 3, {"put": {"k": "v"}, "guard": 10}, {"revision": 15})
        self.rejects("is wrong", *grants, write, observe((15, "b")))
        self.accepts(*grants, write, observe((16, "b")))
        self.rejects("is wrong", *grants, self.grant(5, 5.5, 15, value="c"), observe((15, "b")))
        self.rejects("is wrong", *grants, self.grant(5, 7, 30, value="c"), observe((15, "b")), observe((15, "c")))

    def test_leader_seen_while_another_holds(self) -> None:
        first = self.grant(1, 2, 10, value="a"), self.release(7, 8, 10, 6)
        seen = op("leader", 4, 5, {"name": "k"}, {"token": 15, "value": "b"})
        self.rejects("10 was still held", *first, self.grant(3, 9, 20, value="b"), seen)

    def test_token_credited_to_an_unanswered_campaign(self) -> None:
        campaigns = self.grant(1, 2, 10, value="a"), op("lock", 3, 9, {"name": "k", "value": "b"}, outcome="unknown")
        self.accepts(*campaigns, op("leader", 4, 5, {"name": "k"}, {"token": 15, "value": "b"}))
        self.rejects("is wrong", *campaigns, op("leader", 4, 5, {"name": "k"}, {"token": 10, "value": "b"}))

    def test_vacancy(self) -> None:
        vacant = op("leader", 3, 3.5, {"name": "k"}, {"token": None})
        self.accepts(vacant, self.grant(1, 3.2, 10), self.release(5, 6, 10, 4))
        self.rejects("nobody leads", self.grant(1, 2, 10), vacant, self.release(5, 6, 10, 4))

    def test_every_changed_answer_is_noticed(self) -> None:
        self.notices_changes([
            self.grant(1, 2, 10, value="a"), put(2.1, 2.2, "x", 11, guard=10),
            op("leader", 2.3, 2.4, {"name": "k"}, {"token": 10, "value": "a"}), self.release(3, 4, 10, 2.5),
            self.grant(5, 6, 12, value="b"), op("leader", 6.1, 6.2, {"name": "k"}, {"token": 12, "value": "b"}),
            self.release(7, 8, 12, 6.5)], but=lambda operation, change: operation.name == "write")


def work(start: float, end: float, token: int, shard: int = 0, worker: str = "a", id: str = "") -> Operation:
    call = {"name": f"g/{shard}", "token": token, "value": worker, "worker_id": id}
    return Operation(f"{worker}.{next(numbers)}", "work", call, start, end, OK if end < math.inf else "unknown")


class Groups(Judged):
    judge = staticmethod(groups.judge)

    def test_one_run_at_a_time_for_each_shard(self) -> None:
        self.accepts(work(1, 2, 10), work(1, 9, 10, shard=1), work(3, 4, 20))
        self.rejects("still worked", work(1, 3.1, 10), work(3, 4, 20))
        self.rejects("still worked", work(1, math.inf, 10), work(3, 4, 20))

    def test_tokens_grow(self) -> None:
        self.rejects("still worked", work(1, 2, 20), work(3, 4, 10))
        self.rejects("was given to", work(1, 2, 10), work(3, 4, 10))

    def test_an_id_excuses_no_overlap_and_no_old_token(self) -> None:
        first = work(1, 3, 10, id="pod")
        self.accepts(first, work(3.1, 4, 20, worker="b", id="pod"))
        self.rejects("still worked", first, work(2.9, 4, 20, worker="b", id="pod"))
        self.rejects("was given to", first, work(3.1, 4, 10, worker="b", id="pod"))

    def test_a_run_in_which_no_process_inherits_is_undecided(self) -> None:
        def inherits(second: Operation, first_id: str = "pod") -> bool:
            return not groups.require_heir(History([work(1, 2, 10, id=first_id), second]))
        self.assertTrue(inherits(work(3, 4, 20, worker="b", id="pod")))
        self.assertFalse(inherits(work(3, 4, 20, id="pod")))
        self.assertFalse(inherits(work(3, 4, 20, worker="b", id="other")))
        self.assertFalse(inherits(work(3, 4, 20, worker="b"), first_id=""))

    def test_only_its_own_pause_or_kill_excuses_a_worker(self) -> None:
        def excused(end: float, *stops: tuple[str, float, float]) -> bool:
            history = History([work(1, end, 10), work(5, 20, 20, worker="b")])
            history.client_stops = list(stops)
            return not groups.judge(history)
        self.assertTrue(excused(7.5, ("a", 2, 7)))
        self.assertTrue(excused(12.5, ("a", 2, 7), ("a", 7.2, 12)))
        self.assertTrue(excused(math.inf, ("a", 2, math.inf)))
        self.assertFalse(excused(8.5, ("a", 2, 7)))  # it went on after the pause
        self.assertFalse(excused(7.5, ("a", 6, 7)))  # the overlap began before the pause
        self.assertFalse(excused(7.5, ("b", 2, 7)))
        self.assertFalse(excused(7.5, ("a.7", 2, 7)))  # another process on its node

    def test_write_with_a_stale_token(self) -> None:
        runs = work(1, 2, 10), work(1, 9, 10, shard=1), work(3, math.inf, 20)
        self.accepts(*runs, put(1, 5, "x", 19, key="g/0", guard=10), put(4, 5, "y", 21, key="g/1", guard=10))
        self.rejects("had been granted", *runs, put(1, 5, "x", 21, key="g/0", guard=10))

    def test_worker_that_gives_up_in_a_fault(self) -> None:
        self.rejects("gave up", Errors.failed("join", "noQuorum"))


class Balance(Judged):
    judge = staticmethod(groups.judge_balance)

    @staticmethod
    def end(owners: str, workers: str, **routes: str) -> list[Operation]:
        """A letter for each shard, and one for each worker. The work on the shard "-" has ended.

        The workers with capital letters have one id.
        """
        return [*(work(1, 2 if owner == "-" else 9, 10, shard, owner) for shard, owner in enumerate(owners)),
                *(op("settled", 5, 5, {"value": each, "worker_id": "pod" * each.isupper(), "shards": len(owners),
                                       "routes": routes}) for each in workers)]

    def test_counts(self) -> None:
        self.accepts(*self.end("aba", "ab"))
        self.accepts(*self.end("ab", "abc"))
        self.rejects("differ by more", *self.end("abaa", "ab"))
        self.rejects("differ by more", *self.end("aba", "abc"))
        self.rejects("no worker stayed", *self.end("ab", ""))

    def test_one_share_and_one_active_worker_for_each_id(self) -> None:
        self.accepts(*self.end("aaBB", "aBC"))
        self.rejects("differ by more", *self.end("aBBB", "aBC"))
        self.rejects("2 workers with the id pod", *self.end("aaBC", "aBC"))

    def test_shard_without_an_owner(self) -> None:
        self.rejects("nobody works on g/1", *self.end("a-b", "ab"), work(6, 9, 20, shard=1))

    def test_routes(self) -> None:  # the CRC-32 of "a" is 0xe8b7be43
        self.accepts(*self.end("wxyz", "wxyz", a="z"))
        self.rejects("routes a to w", *self.end("wxyz", "wxyz", a="w"))


class Leases(Judged):
    judge = staticmethod(leases.judge)

    @staticmethod
    def life(*after: Operation) -> list[Operation]:
        return [op("grant", 1, 1.1, {"ttl_ms": 2000}, {"lease": 7}), put(1.2, 1.3, "alive", 1, lease=7), *after]

    def test_ends_after_its_ttl(self) -> None:
        self.accepts(*self.life(get(2, 2.1, record("alive", 1), 1), get(3.1, 3.2, None, 2)))
        self.rejects("before its TTL", *self.life(get(2, 2.1, None, 2)))

    def test_renewal_counts(self) -> None:
        renewed = op("renew", 2, 2.1, {"lease": 7}, {"ttl_ms": 2000})
        self.accepts(*self.life(renewed, get(4.1, 4.2, None, 2)))
        self.rejects("before its TTL", *self.life(renewed, get(3.8, 3.9, None, 2)))
        refused = op("renew", 2, 2.1, {"lease": 7}, {"error": "leaseNotFound"}, "notApplied")
        self.rejects("before its TTL", *self.life(refused))

    def test_put_that_does_not_find_the_lease(self) -> None:
        def refused(end: float, error: str) -> list[Operation]:
            return [op("grant", 1, 1.1, {"ttl_ms": 2000}, {"lease": 7}),
                    op("write", 1.2, end, {"put": {"k": "alive"}, "lease": 7}, {"error": error}, "notApplied")]
        self.accepts(*refused(3.1, "leaseNotFound"))
        self.accepts(*refused(1.3, "noLeader"))
        self.rejects("before its TTL", *refused(1.3, "leaseNotFound"))

    def test_outage_is_followed_by_a_grace_period(self) -> None:
        def findings(outage: tuple[float, float], gone_at: float) -> list[str]:
            history = History(self.life(get(gone_at, gone_at, None, 2)))
            history.outages = [outage]
            return [finding.text for finding in leases.judge(history)]
        self.assertIn("grace period", findings((2.5, 8), 9.5)[0])
        self.assertEqual(findings((2.5, 8), 10.1), [])
        self.assertEqual(findings((3.1, 8), 8.1), [])  # it was due before
        self.assertEqual(findings((2.5, 3.5), 3.6), [])  # too short

    def test_never_ends(self) -> None:
        self.rejects("still found", *self.life(get(60, 61, record("alive", 1), 1)))
        self.rejects("nobody saw", *self.life(get(2, 3, record("alive", 1), 1)))


class Watches(Judged):
    judge = staticmethod(watches.judge)

    @staticmethod
    def watch(*updates: tuple[int, list[tuple[int, str]]], reached: int = 3) -> Operation:
        watch = op("watch", 0, 99, {"prefix": "k"}, {"revision": reached, "wanted": 3})
        watch.observed = [{"at": 1, "revision": revision, "partial": False, "events": [
            {"key": "k", "revision": at, "value": value} for at, value in events]} for revision, events in updates]
        return watch

    def test_every_change_once_in_order(self) -> None:
        writes = [put(1, 2, "a", 1), put(3, 4, "b", 2, record("a", 1)), put(5, 6, "c", 3, record("b", 2, 2, 1))]
        self.accepts(*writes, self.watch((1, [(1, "a")]), (3, [(2, "b"), (3, "c")])))
        self.rejects("without 1 changes", *writes, self.watch((1, [(1, "a")]), (3, [(3, "c")])))
        self.rejects("twice", *writes, self.watch((3, [(1, "a"), (2, "b"), (3, "c")]), (3, [(3, "c")])))
        self.rejects("after it had reached", *writes, self.watch((3, [(2, "b"), (1, "a"), (3, "c")])))
        self.rejects("after it had reached", *writes, self.watch((1, []), (3, [(1, "a"), (2, "b"), (3, "c")])))
        self.rejects("became", *writes, self.watch((3, [(1, "a"), (2, "c"), (3, "c")])))
        self.rejects("stalled", *writes, self.watch((2, [(1, "a"), (2, "b")])))
        self.rejects("never made", *writes, self.watch((4, [(1, "a"), (2, "b"), (3, "c"), (4, "z")])))
        self.rejects("never made", put(1, 2, "a", 0, outcome="notApplied"), self.watch((3, [(1, "a")])))
        self.rejects("nobody watched", *writes)

    def test_unknown_write_that_only_one_watch_reports(self) -> None:
        lost = put(1, 2, "a", 0, outcome="unknown")
        self.accepts(lost, self.watch((3, [(2, "a")])), self.watch((3, [(2, "a")])))
        self.rejects("without 1 changes", lost, self.watch((3, [(2, "a")])), self.watch((3, [])))

    def test_watch_that_is_silent_while_others_are_served(self) -> None:
        def watched(seconds: int, received_at: float) -> list[Operation]:
            writes = [put(second, second + 0.5, str(second), second + 1, record(str(second - 1), second, second, 1)
                          if second else None) for second in range(seconds)]
            watch = self.watch((seconds, [(second + 1, str(second)) for second in range(seconds)]), reached=seconds)
            watch.observed[0]["at"] = received_at
            watch.id = "outside.1"
            return [*writes, watch]
        self.accepts(*watched(20, 5))
        self.accepts(*watched(5, 30))  # nobody was served
        self.rejects("while the cluster served others", *watched(20, 19))


class Errors(Judged):
    judge = staticmethod(outcomes.judge_errors)

    @staticmethod
    def failed(name: str, error: str, **call: Any) -> Operation:
        return op(name, 1, 2, call, {"error": error, "message": "text"}, "unknown")

    def test_errors_of_faults(self) -> None:
        self.accepts(self.failed("read", "noQuorum"), self.failed("write", "deadlineExceeded"), get(1, 2, None, 0),
                     Operation("c1.0", "read", {}, 1))

    def test_other_errors(self) -> None:
        self.rejects("2 calls of lock failed with other", self.failed("lock", "other"), self.failed("lock", "other"))
        self.rejects("no fault explains", self.failed("read", "internal"))

    def test_errors_of_a_lease_or_lock_that_ended(self) -> None:
        self.accepts(self.failed("write", "leaseNotFound", lease=7), self.failed("write", "staleToken", guard=10),
                     self.failed("release", "lockNotHeld"))
        self.rejects("no fault explains", self.failed("write", "leaseNotFound"))
        self.rejects("no fault explains", self.failed("write", "staleToken", lease=7))


class Successes(unittest.TestCase):
    @staticmethod
    def missing(workload: str, *operations: Operation) -> set[str]:
        findings = [finding for judge in WORKLOADS[workload] for finding in judge(History(operations))]
        return {finding.text.removeprefix("no ").removesuffix(" succeeded") for finding in findings
                if finding.undecided and finding.text.endswith(" succeeded")}

    def test_every_workload_needs_more_than_reads(self) -> None:
        for workload in WORKLOADS:
            with self.subTest(workload):
                self.assertNotEqual(self.missing(workload, get(1, 2, None, 0)), set())

    def test_registers(self) -> None:
        self.assertEqual(self.missing("registers", get(1, 2, None, 0), put(3, 4, "a", 0, outcome="unknown"),
                                      cas(5, 6, "z", "b", 0, succeeded=False)), {"put", "compare-and-swap", "delete"})
        self.assertEqual(self.missing("registers", put(1, 2, "a", 1), cas(3, 4, "a", "b", 2),
                                      put(5, 6, None, 3, record("b", 2, 2, 1)), get(7, 8, None, 3)), set())

    def test_opening_an_account_is_no_transfer(self) -> None:
        self.assertIn("transaction", self.missing("bank", cas(1, 2, None, "100 a", 1)))

    def test_election_without_a_leader(self) -> None:
        self.assertLessEqual({"lock", "query of an elected leader", "observation of a leader"}, self.missing(
            "election", op("leader", 1, 2, {"name": "k"}, {"token": None}), op("observe", 0, 9, {"name": "k"}),
            op("lock", 3, 4, {"name": "k", "value": "a"}, {"error": "noLeader"}, "notApplied")))

    def test_leases_without_keys(self) -> None:
        self.assertEqual(self.missing("lease", op("grant", 1, 2, {"ttl_ms": 2000}, {"lease": 7}),
                                      op("renew", 2, 3, {"lease": 7}, {"ttl_ms": 2000})), {"put with a lease"})


class Parsing(unittest.TestCase):
    def test_lines(self) -> None:
        history = parse(['{"id":"c1.1","at":1000000000,"op":"read","key":"k"}\n',
                         '{"id":"c1.1","at":2000000000,"outcome":"ok","revision":3,"records":{"k":null}}\n',
                         '{"id":"c1.2","at":3000000000,"op":"read","key":"k"}\n', '{"id":"c1.2","at":40000'])
        first, second = history.operations
        self.assertEqual((first.start, first.end, first.ok, first.answer["revision"]), (1.0, 2.0, True, 3))
        self.assertTrue(second.open and second.end == float("inf"))


if __name__ == "__main__":
    unittest.main()
