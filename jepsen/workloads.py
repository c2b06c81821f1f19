"""Every workload by its name, with the judges of its history."""

from __future__ import annotations

from typing import Callable

from judges import counters, groups, holds, keys, leases, watches
from judges.history import Finding, History
from judges.outcomes import judge_errors, require
from nemeses.clocks import FASTEST

Judge = Callable[[History], list[Finding]]

WORKLOADS: dict[str, list[Judge]] = {
    "registers": [keys.judge, judge_errors, require("read", "put", "compare-and-swap", "delete")],
    "set": [keys.judge, judge_errors, require("read", "put")],
    "bank": [keys.judge, keys.judge_bank, judge_errors, require("transaction")],
    "watch": [keys.judge, watches.judge, judge_errors, require("put", "delete")],
    "lock": [keys.judge, holds.judge, judge_errors, require("lock", "guarded write", "release")],
    "election": [keys.judge, holds.judge, judge_errors,
                 require("lock", "guarded write", "release", "query of an elected leader", "observation of a leader")],
    "group": [keys.judge, groups.judge, groups.judge_balance, groups.require_heir, judge_errors,
              require("join", "work", "guarded write")],
    "lease": [lambda history: leases.judge(history, FASTEST), judge_errors, require("put with a lease", "renew")],
    "exactly-once": [counters.judge, judge_errors, require("increment")],
}
