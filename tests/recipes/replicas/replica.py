"""Runs timer.py by the calendar of month_test.py."""

import os
import subprocess
import time

import coord
import timer


class Calendar:
    """Replaces the module `time` in the recipe."""

    strftime, gmtime = time.strftime, time.gmtime

    def advance(self):
        self.now, self.fault = input().split()

    def time(self):
        return int(self.now)

    def sleep(self, seconds):
        print(f"sleeps until {self.time() + seconds:.0f}")
        self.advance()


class Client(coord.Client):
    def run_once(self, *arguments, max_time, **options):
        return super().run_once(*arguments, max_time=1 if calendar.fault == "hangs" else max_time, **options)


def work(run):
    fault = calendar.fault
    bill = subprocess.run(["sh", "bill.sh"], env=os.environ | {
        "COORD_JOB_ID": run.id[:10], "FAULT": "none" if fault == "none" else "fails"})
    if fault in ("hangs", "is-slow"):
        run.stop.wait()
    bill.check_returncode()


timer.time = calendar = Calendar()
calendar.advance()
timer.every(86400, Client(), "billing/invoices", work)
