"""Runs the cron recipe as printed for 30 days, while its work fails halfway, hangs, leaves children and is repeated.

An hour of the flags lasts a second, and the calendar skips the hours in which nothing runs. Wrappers of `date` and
`psql` supply the time and the faults."""

import contextlib
import json
import random
import re
import unittest
from datetime import date, timedelta

from harness import SEED, wait_until
from hosts import Host
from patroni_pair import POSTGRES
from recipes_test import Recipe, cron_line, prevent

DAYS = [date(2027, 3, 10) + timedelta(number) for number in range(30)]  # two of the zones change their clocks
ZONES = ["UTC0", "CET-1CEST,M3.5.0,M10.5.0/3", "PST8PDT,M3.2.0,M11.1.0"]
DAY_S = 24
WRAPPERS = {
    "date": """#!/bin/sh
[ "$1" = -d ] && offset=$2 && shift 2
exec /bin/date -d "$(/bin/date -d "$NOW" -R) $offset" "$@"
""",
    # Every process of an attempt inherits the lock on the file `working`.
    "psql": f"""#!/bin/sh
exec 9>working
flock -n 9 || touch overlap
echo $FAULT >>faults
[ $FAULT = none ] && exec {POSTGRES}/psql "$@"
{POSTGRES}/psql "$@" -c 'CREATE TEMP TABLE customers AS SELECT 1 AS id' -f -
case $FAULT in
  hangs) sleep 600 ;;
  ignores-term) trap '' TERM; sleep 600 ;;
  leaves-children) sleep 600 & trap '' TERM; sleep 0.5 & ;;
esac
exit 1
"""}
FAULTS = {"none": 5, "fails": 5, "leaves-children": 5, "hangs": 3, "ignores-term": 1}  # with their weights


def shortened(command):
    return re.sub(r"(\d+)h\b", r"\1s", command)


def call(world, calls):
    """Makes the calls at once, each a command with its variables, and returns their exit codes."""
    with contextlib.ExitStack() as stack:
        hosts = [Host(f"host{number}", world.directory, world.member, world.port) for number in range(len(calls))]
        for host, (command, variables) in zip(hosts, calls):
            host.start(f"PATH=$PWD/wrappers:$PATH; {command}", world.schema, variables, ())
            stack.callback(host.close)
        prevent("callers last until the next night", not wait_until(lambda: all(map(Host.ended, hosts)), DAY_S))
        prevent("attempts overlap", (world.directory / "overlap").exists())
        twice = world.column("SELECT day FROM charges GROUP BY day, customer HAVING count(*) > 1")
        prevent("charged twice", twice, twice)
        assert all(host.exit_code() in (0, 1, 5) for host in hosts), [host.output() for host in hosts]
        return [host.exit_code() for host in hosts]


class Month(Recipe, unittest.TestCase):
    def bill(self, world):
        def at(day, time, zone):
            [fault] = dice.choices(list(FAULTS), list(FAULTS.values()))
            return {"NOW": f"{day} {time}", "TZ": zone, "FAULT": fault}

        (world.directory / "wrappers").mkdir()
        for name, text in WRAPPERS.items():
            (world.directory / "wrappers" / name).write_text(text)
            (world.directory / "wrappers" / name).chmod(0o700)
        (world.directory / "short-repeat.sh").write_text(shortened(world.files["repeat.sh"]))
        dice, line = random.Random(SEED), shortened(cron_line(world))
        for number, day in enumerate(DAYS):
            codes = call(world, [(line, at(day, "03:00", zone)) for zone in ZONES])
            assert 0 not in codes or len(world.column("SELECT 1 FROM charges WHERE day = %s", day)) == 3, day
            # The cron line means this run until 2:00 of the next day. repeat.sh does not depend on the hour.
            later, hour = divmod(25 - number % 23, 24)
            call(world, [(line, at(day + timedelta(later), f"{hour}:30", dice.choice(ZONES))),
                         (f"sh short-repeat.sh {dice.choice(DAYS[:number + 1])}", at(day, f"{number % 24}:30", "UTC"))])
            ids = [run["id"] for run in self.runs(world)]
            prevent("a run has no schedule", sorted(ids) != [str(each) for each in DAYS[:number + 1]], ids)
        for run in self.runs(world):
            if run["outcome"] != "done":
                assert call(world, [(f"sh repeat.sh {run['id']}", {"FAULT": "none"})]) == [0]
        assert world.column("SELECT day FROM charges ORDER BY day") == sorted(3 * DAYS)
        faults = (world.directory / "faults").read_text().split()
        print("attempts:", {fault: faults.count(fault) for fault in FAULTS})
        assert set(faults) >= set(FAULTS) - {"ignores-term"}

    def runs(self, world):
        return json.loads(world.cluster.coordctl("-o", "json", "job", "show", "billing", "--count=99").stdout)["runs"]

    def plan(self):
        self.holds(self.bill)
        self.control("charged twice", "charges.sql", "CREATE UNIQUE.*", self.bill)
        self.control("callers last", "crontab", "--max-time 1h", self.bill)
        self.control("a run has no schedule", "crontab", "-d '2 hours ago'", self.bill)


if __name__ == "__main__":
    unittest.main()
