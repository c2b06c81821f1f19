"""Runs the three recipes for a daily job as printed, through 30 bad days. Each day must be billed once, unaided.

A run's first hours have outages of the database and of Coord, deploys during the work, and work that fails halfway,
hangs or leaves children. The calendar advances an hour at a time, when all calls have ended. Wrappers of `date` and
`psql`, and the programs in `replicas`, supply the time and the faults. node-cron comes from npm's registry."""

import contextlib
import json
import random
import re
import shutil
import subprocess
import tempfile
import unittest
from collections import Counter
from datetime import date, datetime, timedelta, timezone
from pathlib import Path

from harness import ENVIRONMENT, ROOT, SEED, skip, wait_until
from hosts import Host
from patroni_pair import POSTGRES
from recipes_test import FILES, Recipe, prevent, read_crontab, until

DAYS = [date(2027, 3, 10) + timedelta(number) for number in range(30)]
HOUR_S_MAX = 40  # for all calls of one hour
# Helsinki's rules within one month: 3:00 is skipped on March 14, and repeated on March 28.
BOTH_CHANGES = "EET-2EEST,M3.2.0/3,M3.5.0/4"
ZONES = ["Australia/Sydney", "Europe/Helsinki", "America/Los_Angeles"]  # one goes back, and two go forward
REPLICAS = Path(__file__).resolve().parent / "replicas"
WRAPPERS = {
    "date": """#!/bin/sh
[ "$1" = -d ] && offset=$2 && shift 2
exec /bin/date -d "$(/bin/date -d "$NOW" -R) $offset" "$@"
""",
    # Every process of an attempt inherits the lock on the file `working`.
    "psql": f"""#!/bin/sh
exec 9>working
flock -n 9 || touch overlap
[ $FAULT = none ] && exec {POSTGRES}/psql "$@"
{POSTGRES}/psql "$@" -c 'CREATE TEMP TABLE customers AS SELECT 1 AS id' -f -
touch halfway
case $FAULT in
  hangs | is-slow) sleep 600 ;;
  ignores-term) trap '' TERM; sleep 600 ;;
  leaves-children) sleep 600 & trap '' TERM; sleep 0.5 & ;;
esac
exit 1
"""}
TROUBLES = ["database down", "deploy", "work fails", "Coord down"]


class Fleet(contextlib.ExitStack):
    """Three hosts with one recipe. A subclass has begins(), due(), call() and is_idle().
    A hung attempt's time limit is shortened to a second, and so is the client's timeout."""

    faults = {"fails": 1, "hangs": 1}  # of the work, with their weights

    def __init__(self, world, zones):
        super().__init__()
        self.world, self.zones, self.hosts, self.suffered = world, zones, {}, Counter()
        world.hosts = self.hosts.values()  # for their logs after a failure

    def start(self, number, command, variables):
        world = self.world
        host = self.hosts[number] = Host(f"host{number}", world.directory, world.member, world.port)
        host.log_file.write_text("")
        host.to_database.accepts = self.has_database
        host.start(f"PATH=$PWD/wrappers:$PATH; exec {command}", world.schema,
                   {"TZ": self.zones[number], "COORDCTL_TIMEOUT": "1s", **variables}, ())
        self.callback(host.close)
        return host

    def stop(self):
        self.close()
        self.hosts.clear()

    def live(self, now, trouble, dice):
        """Makes the calls of one hour."""
        world, halfway = self.world, self.world.directory / "halfway"
        self.suffered[trouble] += 1
        halfway.unlink(missing_ok=True)
        self.has_database = trouble != "database down"
        for host in self.hosts.values():
            host.to_database.accepts = self.has_database
        if trouble == "Coord down":
            world.member.kill()
        faults = {"work fails": self.faults, "deploy": {"is-slow": 1}}.get(trouble, {"none": 1})
        for number in self.due(now):
            self.call(number, now, *dice.choices(list(faults), list(faults.values())))
        if trouble == "deploy":
            until("the work is halfway", halfway.exists)
            self.deploy()
        elif trouble == "Coord down":
            wait_until(self.is_idle, 2)  # a call either gives up, or waits for the cluster
            world.cluster.start()
        prevent("calls never end", not wait_until(self.is_idle, HOUR_S_MAX), f"at {now}, with {trouble}")

    def deploy(self):
        for host in self.hosts.values():
            host.process.terminate()
        for host in self.hosts.values():
            host.process.wait(HOUR_S_MAX)
        self.stop()
        # An hour outlasts the sessions that the processes have left behind.
        for line in self.world.cluster.coordctl("-o", "json", "session", "list").stdout.splitlines():
            self.world.cluster.coordctl("lease", "revoke", str(json.loads(line)["id"]), check=False)


class Cron(Fleet):
    faults = {"fails": 5, "leaves-children": 5, "hangs": 3, "ignores-term": 1}

    def __init__(self, world, zones):
        super().__init__(world, zones)
        self.hours, self.line = read_crontab(world)
        calendar = [now for day in DAYS for now in hours_of(day)]
        self.clocks = [dict(zip(calendar, local_times(calendar, zone))) for zone in zones]

    def begins(self, day, now):
        return any(clock[now] >= f"{day} 03" for clock in self.clocks)

    def due(self, now):
        return [number for number, clock in enumerate(self.clocks) if int(clock[now][-2:]) in self.hours]

    def call(self, number, now, fault):
        line = self.line if fault in ("none", "is-slow") else self.line.replace("--max-time 1h", "--max-time 1s")
        self.start(number, line, {"NOW": now.isoformat(), "FAULT": fault})

    def is_idle(self):
        if not all(map(Host.ended, self.hosts.values())):
            return False
        self.stop()
        return True


class Program(Fleet):
    """A replica reads a line with the time and its fault. It then prints when it next wakes up, once it is idle."""

    def __init__(self, world, zones):
        super().__init__(world, zones)
        self.calls = Counter()

    def begins(self, day, now):
        return now >= hours_of(day)[self.hour]

    def due(self, now):
        return [number for number in range(len(self.zones))
                if number not in self.hosts or self.wakeups(self.hosts[number])[-1] <= now.timestamp()]

    def call(self, number, now, fault):
        host = self.hosts.get(number) or self.start(number, self.command, {})
        self.calls[host] += 1
        host.process.stdin.write(f"{now.timestamp():.0f} {fault}\n".encode())

    def is_idle(self):
        assert not any(map(Host.ended, self.hosts.values())), "a replica has exited"
        return all(len(self.wakeups(host)) == self.calls[host] for host in self.hosts.values())

    def wakeups(self, host):
        return [int(time) for time in re.findall(r"^sleeps until (\d+)\n", host.output(), re.MULTILINE)]


class Timer(Program):
    hour, command = 0, "python3 -u replica.py"


class NodeCron(Program):
    hour, command = 3, f"{shutil.which('node')} replica.mjs"  # a host's PATH may have Debian's, which is too old


def hours_of(day):
    return [datetime(day.year, day.month, day.day, hour, tzinfo=timezone.utc) for hour in range(24)]


def local_times(times, zone):
    return subprocess.run(["date", "-f", "-", "+%F %H"], input="\n".join(map(datetime.isoformat, times)), text=True,
                          env={"TZ": zone}, capture_output=True, check=True).stdout.splitlines()


class Month(Recipe, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("npm"):
            skip("needs npm")
        cls.project = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        subprocess.run(["sh", "-ec", '"$0" .; npm install --prefix . --prefer-offline --no-audit ./coord-*.tgz '
                        "node-cron@4.7.0", ROOT / "service/packaging/npm-package"],
                       cwd=cls.project, env=ENVIRONMENT, stdout=subprocess.DEVNULL, check=True)

    def bill(self, world, recipe, zones):
        shutil.copytree(REPLICAS, world.directory, dirs_exist_ok=True)
        (world.directory / "node_modules").symlink_to(self.project / "node_modules")
        (world.directory / "wrappers").mkdir()
        for name, text in WRAPPERS.items():
            (world.directory / "wrappers" / name).write_text(text)
            (world.directory / "wrappers" / name).chmod(0o700)
        fleet, dice = world.enter_context(recipe(world, zones)), random.Random(SEED)
        for number, day in enumerate(DAYS):
            troubles = [TROUBLES[number % 4], *dice.sample(TROUBLES, 2 if number % 7 == 4 else 0)]  # 3 on Sundays
            self.live_a_day(world, fleet, day, troubles, dice)
        assert world.column("SELECT day FROM charges ORDER BY day") == sorted(3 * DAYS)
        print(recipe.__name__, dict(fleet.suffered))
        assert min(fleet.suffered[trouble] for trouble in TROUBLES) >= 7

    def live_a_day(self, world, fleet, day, troubles, dice):
        billed = False
        for now in hours_of(day):
            begun = fleet.begins(day, now)
            # Most hours after a success are left out. The last one stays, because it is closest to the next run.
            left_out = billed and now.hour < 23 and dice.random() > 0.05
            if left_out or not fleet.due(now) or (day == DAYS[0] and not begun):
                continue
            fleet.live(now, troubles.pop(0) if troubles and begun and not billed else None, dice)
            prevent("attempts overlap", (world.directory / "overlap").exists())
            charged = world.column("SELECT customer FROM charges WHERE day = %s", day)
            prevent("charged twice", len(set(charged)) < len(charged), day)
            early = world.column("SELECT day FROM charges WHERE day > %s", day if begun else day - timedelta(1))
            prevent("billed early", early, f"{early} at {now}")
            billed = len(charged) == 3
        prevent("not billed", not billed, day)
        shown = world.cluster.coordctl("-o", "json", "job", "show", "billing/invoices", "--count=99")
        runs = json.loads(shown.stdout)["runs"]
        assert [run["outcome"] for run in runs] == ["done"] * (DAYS.index(day) + 1), runs

    def plan(self):
        cron = self.bill, Cron, 3 * [BOTH_CHANGES]
        self.holds(*cron)
        at_night = FILES | {"crontab": FILES["crontab"].replace("0 * * * *", "0 3-7 * * *")}
        self.holds(self.bill, Cron, [BOTH_CHANGES, "UTC0", ZONES[-1]], files=at_night)
        self.holds(self.bill, Timer, ZONES)
        self.holds(self.bill, NodeCron, ZONES)
        self.control("not billed", "crontab", r"0 \*", *cron, instead="0 3")
        self.control("charged twice", "charges.sql", "CREATE UNIQUE.*", *cron)
        self.control("calls never end", "crontab", "--max-time 1h", *cron)
        self.control("billed early", "crontab", "-d '3 hours ago'", *cron)
        self.control("not billed", "timer.py", "period / 24", self.bill, Timer, ZONES, instead="period")
        self.control("not billed", "schedule.mjs", r'"0 \*', self.bill, NodeCron, ZONES, instead='"0 3')


if __name__ == "__main__":
    unittest.main()
