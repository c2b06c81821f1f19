"""Runs the files of the recipes in client/docs as printed, while their holder is killed, paused and cut off.

A scenario stops the holder at one message, applies a fault, lets a successor take over, and then delivers that message.
A control runs a scenario without a recipe's protecting line, and must see the harm that the line prevents.
Scenarios wait out real TTLs, so they run side by side, each with a member and a database schema of its own."""

import contextlib
import importlib.util
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import java_package
from harness import ROOT, STEADY, Cluster, eventually, free_port, skip, wait_until
from hosts import FAULTS, Host
from patroni_pair import POSTGRES
from postgres import postgres

sys.path.append(str(ROOT / "tests/manual"))
from pages import Page  # noqa: E402

RECIPES, JOBS = (Page(ROOT, f"client/docs/{name}.md") for name in ("recipes", "jobs"))
BLOCKS = [block for block in JOBS.blocks if block.heading == "Jobs"] + RECIPES.blocks
FILES = {block.text.split()[1]: block.text for block in BLOCKS}
assert [block.text.split()[1] for block in BLOCKS] == [
    "crontab", "dump.cron", "fence.sql", "billing.py", "ids.py", "tasks.py", "limit.py", "background.py",
    "gunicorn.conf.py", "asgi.py", "Billing.java", "charges.sql", "bill.sh", "start.sh", "v42.sql", "timer.py",
    "schedule.mjs", "Nightly.java", "Jobs.java"], "each block needs a test"
FILES["Latch.java"] = (ROOT / "tests/recipes/replicas/Latch.java").read_text()
# Makes up for a day.
FILES["repeat.sh"] = 'coordctl job run billing/invoices --id "$1" --wait 1h --max-time 1h -- sh bill.sh\n'
# What the page leaves to the reader. No constraint here may hide a repetition.
TABLES = """CREATE TABLE invoices (number int, host text DEFAULT current_setting('application_name'));
            CREATE TABLE customers AS SELECT generate_series(1, 3) AS id;
            CREATE TABLE reminders (day date, customer int);
            CREATE TABLE prices AS SELECT 7 AS amount;"""
APPLICATION = {"server": "#!/bin/sh\nexec psql -Atc \"SELECT 'serves at ' || amount FROM prices\"\n",
               "wsgi.py": "from wsgiref.simple_server import demo_app as app\n"}

until = partial(eventually, seconds=90)


def require(*paths, modules=()):
    if missing := ([str(path) for path in paths if not Path(path).exists()]
                   + [module for module in modules if not importlib.util.find_spec(module)]):
        skip(f"needs {', '.join(missing)}: run .ci/setup --with recipes --packages")


require(POSTGRES / "initdb", modules=["psycopg"])
import psycopg  # noqa: E402


class Harm(AssertionError):
    """What a recipe must prevent. No other failure satisfies a control."""


def prevent(harm, happened, evidence=""):
    if happened:
        raise Harm(f"{harm} {evidence}")


class World(contextlib.ExitStack):
    """The member, schema, files and hosts of one scenario."""

    def open(self, port, files, variables):
        self.port, self.files, self.variables, self.hosts = port, files, variables, []
        # Nothing listens at the advertised address, so no client can discover a way around its proxy.
        self.cluster = Cluster(1, [*STEADY, "--advertise-client", f"127.0.0.1:{free_port()}"])
        self.callback(self.cluster.close)
        self.cluster.start()
        [self.member], self.directory = self.cluster.members, self.cluster.directory
        for name, text in (files | APPLICATION).items():
            (self.directory / name).write_text(text)
        (self.directory / "server").chmod(0o700)
        self.schema = f"world{self.member.port}"
        self.db = self.connect()
        self.db.execute(f"CREATE SCHEMA {self.schema}; {TABLES} {files['fence.sql']} {files['charges.sql']}")

    def connect(self):
        return self.enter_context(psycopg.connect(
            hostaddr="127.0.0.1", port=self.port, user="postgres", dbname="postgres", sslmode="disable",
            options=f"-c search_path={self.schema}", autocommit=True))

    def column(self, query, *arguments):
        return [row[0] for row in self.db.execute(query, arguments)]

    def start(self, command, marks=()):
        host = Host(f"{self.schema}-{len(self.hosts)}", self.directory, self.member, self.port)
        host.start(command, self.schema, self.variables, marks)
        self.callback(host.close)
        self.hosts.append(host)
        return host

    def start_holder(self, command, marks):
        host = self.start(command, marks)
        until("the holder is at its step", host.to_database.reached.is_set)
        return host

    def is_blocked(self, host, seconds=0):
        return self.column("SELECT 1 FROM pg_stat_activity WHERE application_name = %s AND wait_event_type = 'Lock' "
                           "AND extract(epoch FROM now() - query_start) > %s", host.name, seconds)

    def await_invoice(self, host):
        def count():
            return self.column("SELECT count(*) FROM invoices WHERE host = %s", host.name)

        before = count()
        until(f"{host.name} issues an invoice", lambda: count() > before)

    def check_invoices(self):
        numbers = self.column("SELECT number FROM invoices ORDER BY number")
        prevent("issued twice", len(set(numbers)) < len(numbers), numbers)
        assert numbers == list(range(1, len(numbers) + 1)), numbers


def deliver_late(holder):
    holder.recover()
    until("PostgreSQL has processed the old holder's messages", holder.to_database.drained.is_set)


class Recipe:
    """A subclass plans its scenarios in plan(), with holds() and control()."""

    at_once = 20
    variables = {}

    def test(self):
        self.planned = []
        with postgres() as self.port, ThreadPoolExecutor(self.at_once) as self.pool:
            self.plan()
        for name, harm, future in self.planned:
            with self.subTest(name), self.assertRaisesRegex(Harm, harm) if harm else contextlib.nullcontext():
                future.result()
        print(f"{len(self.planned)} scenarios; controls among them: {sum(bool(each[1]) for each in self.planned)}")

    def holds(self, scenario, *arguments, files=FILES, harm=None):
        name = f"{scenario.__name__}{arguments}" + (f", control for '{harm}'" if harm else "")
        self.planned.append((name, harm, self.pool.submit(self.play, files, scenario, arguments)))

    def holds_at_each(self, steps, scenario):
        for count in range(1, len(steps) + 1):
            for fault in FAULTS:
                self.holds(scenario, fault, steps[:count])

    def control(self, harm, file, pattern, scenario, *arguments, instead=""):
        text, count = re.subn(pattern, instead, FILES[file])
        self.assertEqual(count, 1, f"{pattern} in {file}")
        self.holds(scenario, *arguments, files=FILES | {file: text}, harm=harm)

    def play(self, files, scenario, arguments):
        with World() as world:
            try:
                world.open(self.port, files, self.variables)
                scenario(world, *arguments)
            except Exception as failure:
                for host in world.hosts:
                    failure.add_note(f"--- {host.name}\n{host.output()[-2000:]}")
                raise


class Job(Recipe):
    """A subclass has command(), check(), and the `table` that its statement writes."""

    cancels = False  # whether a holder cancels its statement at a loss

    def on_three_hosts(self, world):
        hosts = [world.start(self.command(world)) for _ in range(2)]
        assert [host.exit_code() for host in hosts] == [0, 0]
        assert world.start(self.command(world)).exit_code() == 0
        self.check(world)

    def take_over(self, world, fault, marks):
        holder = world.start_holder(self.command(world), marks)
        successor = world.start(self.command(world))
        holder.suffer(fault)
        assert successor.exit_code() == 0
        deliver_late(holder)
        holder.exit_code()
        self.check(world)

    def take_over_within_the_statement(self, world, fault):
        with (db := world.connect()).transaction():
            db.execute(f"LOCK {self.table}")
            holder = world.start(self.command(world))
            until("the holder's statement runs", lambda: world.is_blocked(holder))
            holder.suffer(fault)
            successor = world.start(self.command(world))
            runs_on = not (self.cancels and fault == "cut off")
            until("the successor's statement runs, and the holder's unless it is cancelled",
                  lambda: world.is_blocked(successor) and bool(world.is_blocked(holder)) == runs_on)
        assert successor.exit_code() == 0
        holder.recover()
        holder.exit_code()
        until("both statements have ended", lambda: not world.column(
            "SELECT 1 FROM pg_stat_activity WHERE application_name = %s AND state = 'active'", holder.name))
        self.check(world)

    def fail_first(self, world):
        world.db.execute(f"ALTER TABLE {self.table} ADD CONSTRAINT broken CHECK (false) NOT VALID")
        prevent("a failure counts as done", world.start(self.command(world)).exit_code() == 0)
        world.db.execute(f"ALTER TABLE {self.table} DROP CONSTRAINT broken")
        assert world.start(self.command(world)).exit_code() == 0
        self.check(world)

    def plan(self):
        self.holds_at_each(self.steps, self.take_over)
        for fault in FAULTS:
            self.holds(self.take_over_within_the_statement, fault)
        self.holds(self.on_three_hosts)
        self.holds(self.fail_first)


def read_crontab(world, name="crontab"):
    """The hours and the command, as cron reads it, to which % is special. The host has its own endpoints."""
    field, line = re.fullmatch(r"#.*\nCOORDCTL_LOGIN=\S+\n0 (\S+) \* \* \* +((?:\\%|[^%\n])+)\n",
                               world.files[name]).groups()
    bounds = field.replace("*", "0-23").split("-")
    return range(int(bounds[0]), int(bounds[-1]) + 1), line.replace(r"\%", "%")


class CronJob(Job, unittest.TestCase):
    table = "charges"
    steps = [b"user\0", b"INSERT INTO", b"INSERT 0"]  # the login, the statement, its response
    variables = {"TZ": f"ANY{time.gmtime().tm_hour - 3:+}"}  # it is 3 o'clock there, so the id stays the same

    def command(self, world):
        return read_crontab(world)[1]

    def check(self, world):
        charged = world.column("SELECT customer FROM charges ORDER BY customer")
        prevent("charged twice", len(set(charged)) < len(charged), charged)
        assert charged == [1, 2, 3], charged

    def on_three_hosts(self, world):
        super().on_three_hosts(world)
        prevent("ran on several hosts", sum(host.to_database.dials > 0 for host in world.hosts) > 1)
        assert not any(host.output() for host in world.hosts), "cron would send mail"

    def make_up_for_a_day(self, world):
        assert [world.start("sh repeat.sh 2027-01-14").exit_code() for _ in range(2)] == [0, 0]
        assert world.column("SELECT day::text FROM charges") == 3 * ["2027-01-14"]

    def dump_hourly(self, world):
        (world.directory / "backup").mkdir()
        for _ in range(2):
            assert world.start(read_crontab(world, "dump.cron")[1]).exit_code() == 0
        [dump] = (world.directory / "backup").iterdir()
        prevent("the dump is emptied", f"CREATE TABLE {world.schema}.customers" not in dump.read_text())

    def plan(self):
        super().plan()
        self.holds(self.make_up_for_a_day)
        self.holds(self.dump_hourly)
        self.control("the dump is emptied", "dump.cron", "sh -c .*", self.dump_hourly, instead="pg_dump > backup/a.sql")
        self.control("charged twice", "charges.sql", "CREATE UNIQUE.*", self.take_over, "killed", self.steps)
        self.control("ran on several hosts", "crontab", "job run .* -- ", self.on_three_hosts,
                     instead="lock b -- env COORD_JOB_ID=2027-01-14 ")
        self.control("a failure counts as done", "bill.sh", "-v ON_ERROR_STOP=1", self.fail_first)


class Timer(Recipe, unittest.TestCase):
    REPLICA = """exec python3 -uc 'import coord, timer
def work(run):
    run.stop.wait() if run.attempt == 1 else print("=", run.id)
timer.every(4, coord.Client(), "sync", work)'"""

    def every_first_attempt_hangs(self, world):
        def ticks():
            return [tick for host in world.hosts for tick in re.findall(r"^= (.*)\n", host.output(), re.MULTILINE)]

        for zone in "WEST+8", "UTC0", "EAST-9":
            world.start(f"export TZ={zone}; {self.REPLICA}")
            time.sleep(1.3)  # so that the replicas start in different phases
        until("three ticks are done", lambda: len(ticks()) >= 3)
        done = ticks()
        assert len(set(done)) == len(done) and all(int(tick[-3:-1]) % 4 == 0 for tick in done), done

    def plan(self):
        self.holds(self.every_first_attempt_hangs)


class Migration(Job, unittest.TestCase):
    table = "prices"
    steps = [b"user\0", b"CREATE TABLE", b"DO $$", b"DO\0"]  # the last is the response

    def command(self, world):
        return "sh start.sh"

    def check(self, world):
        [amount] = world.column("SELECT amount FROM prices")
        prevent("applied twice", amount > 700, amount)
        for host in world.hosts:
            served = re.findall(r"serves at (\d+)", host.output())
            assert served == (["700"] if host.exit_code() == 0 else []), served

    def plan(self):
        super().plan()
        self.control("applied twice", "v42.sql", "IF NOT FOUND.*", self.take_over, "killed", self.steps)
        self.control("applied twice", "v42.sql", "IF NOT FOUND.*", self.take_over_within_the_statement, "cut off")
        self.control("a failure counts as done", "start.sh", "-v ON_ERROR_STOP=1", self.fail_first)


class Leader(Recipe):
    """A subclass has a command() that issues invoices."""

    steps = [b"fence(", b"max(", b"BEGIN", b"fence(", b"INSERT", b"COMMIT", b"COMMIT"]  # the last is the response
    has_read = [b"BEGIN"]  # where a late write of the old holder does most harm to the successor

    def take_over(self, world, fault, marks):
        def successor_has_read():
            prevent("the successor is blocked", world.is_blocked(successor, seconds=10))  # twice the page's timeout
            return successor.to_database.reached.wait(0.2)

        holder = world.start_holder(self.command(world), marks)
        successor = world.start(self.command(world), self.has_read)
        holder.suffer(fault)
        until("the successor has read", successor_has_read)
        deliver_late(holder)
        successor.recover()
        world.await_invoice(successor)
        world.check_invoices()
        if fault != "killed":
            successor.process.send_signal(self.stop_signal)
            world.await_invoice(holder)
            world.check_invoices()


def back_up(world):
    backup = str(world.directory / "backup")
    world.cluster.coordctl("snapshot", "save", backup)
    return backup


def restore(world, backup=None, attempt=1):
    backup = backup or back_up(world)
    world.member.kill()
    world.member.data = world.directory / f"restored{attempt}"
    world.cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(world.member.data), "--name",
                           world.member.name, "--initial-cluster", world.cluster.member_list, "--attempt", str(attempt))
    world.cluster.start()


class Fencing(Leader, unittest.TestCase):
    stop_signal = signal.SIGINT

    def command(self, world):
        return "exec env --default-signal=INT python3 billing.py"

    def after_a_restore(self, world):
        restore(world)
        host = world.start(self.command(world))
        until("the leader writes or fails", lambda: world.column("TABLE invoices") or "out of range" in host.output())
        prevent("the token overflows", "out of range" in host.output())

    def plan(self):
        self.control("the successor is blocked", "fence.sql", "SET LOCAL.*", self.take_over, "paused", [b"COMMIT"])
        for file, line in [("billing.py", ".*# before the first read"), ("billing.py", ".*# with every write"),
                           ("fence.sql", "IF NOT FOUND.*")]:
            self.control("issued twice", file, line, self.take_over, "paused", [b"BEGIN"])
        self.control("issued twice", "billing.py", r"fence\(.*%s\)(?=.*every write)", self.take_over, "paused",
                     [b"COMMIT"], instead="1 / count(*) FROM fences WHERE token <= %s")  # a check that locks nothing
        self.holds_at_each(self.steps, self.take_over)
        self.holds(self.after_a_restore)
        self.control("the token overflows", "fence.sql", "token bigint", self.after_a_restore, instead="token integer")


class Ids(Recipe, unittest.TestCase):
    REPLICA = """exec python3 -c 'import concurrent.futures, ids
with concurrent.futures.ThreadPoolExecutor(8) as pool:
    for line in pool.map(lambda _: [ids.next_id() for _ in range(10)], range(8)): print("=", *line)'"""

    def issue(self, world, issued):
        """Adds the ids that two replicas with eight threads each get at once."""
        replicas = [world.start(self.REPLICA) for _ in range(2)]
        assert [replica.exit_code() for replica in replicas] == [0, 0]
        threads = [list(map(int, line.split())) for replica in replicas
                   for line in re.findall(r"^= (.*)", replica.output(), re.MULTILINE)]
        new = sum(threads, [])
        assert len(new) == 160 and max(new) < 2 ** 63, new
        prevent("an id repeats", len({*issued, *new}) < len(issued) + len(new))
        prevent("an id falls", min(new) < max(issued, default=0) or any(each != sorted(each) for each in threads))
        issued += new

    def through_a_crash(self, world):
        self.issue(world, issued := [])
        world.member.kill()
        world.cluster.start()
        self.issue(world, issued)

    def through_restores(self, world):
        """The backup lacks the latest ids, and at its second restore also those of the first restored cluster."""
        self.issue(world, issued := [])
        backup = back_up(world)
        self.issue(world, issued)
        for attempt in 1, 2:
            restore(world, backup, attempt)
            self.issue(world, issued)
        backup = back_up(world)
        self.issue(world, issued)
        restore(world, backup, 3)
        self.issue(world, issued)

    def plan(self):
        self.holds(self.through_a_crash)
        self.holds(self.through_restores)
        sequential = 'int(client.txn(then=[coord.txn.sequential("ids/", "")]).results[0].key[4:])'
        by_keys = FILES | {"ids.py": re.sub(r"client\.put.*", sequential, FILES["ids.py"])}
        self.holds(self.through_restores, files=by_keys)
        self.control("an id repeats", "ids.py", r"put.*", self.through_restores, instead='increment("ids/order")')


class WorkQueue(Recipe, unittest.TestCase):
    def start_worker(self, world, first_task="pass"):
        """The worker runs the statement `first_task` in its work on the task a."""
        return world.start(f"""exec python3 -uc 'import sys, tasks
def work(task, lock):
    print("began", task.text)
    if task.text == "a": {first_task}
    print("finished", task.text)
tasks.serve(work)'""")

    def start_stuck_worker(self, world):
        """Its work on the first of three tasks waits for a line of input."""
        assert world.start("""python3 -c 'import tasks; [tasks.submit(text) for text in "abc"]'""").exit_code() == 0
        worker = self.start_worker(world, "sys.stdin.readline()")
        until("the worker has a task", lambda: "began a" in worker.output())
        return worker

    def waiting(self, world):
        return world.cluster.coordctl("get", "tasks/", "--prefix", "--value-only").stdout.split()

    def finished(self, worker):
        return re.findall(r"^finished (.*)", worker.output(), re.MULTILINE)

    def lose_a_worker(self, world, fault):
        first, second = self.start_stuck_worker(world), self.start_worker(world)
        until("the other tasks are done", lambda: self.waiting(world) in (["a"], []))
        prevent("two workers have one task", "began a" in second.output())
        first.suffer(fault)
        until("the queue is empty", lambda: not self.waiting(world))
        assert self.finished(second) == ["b", "c", "a"], second.output()

    def continue_with_an_outdated_list(self, world):
        first = self.start_stuck_worker(world)
        second = self.start_worker(world)
        until("the other tasks are done", lambda: self.waiting(world) == ["a"])
        second.suffer("killed")
        world.cluster.coordctl("put", "tasks/last", "d")
        first.process.stdin.write(b"\n")
        until("the queue is empty", lambda: not self.waiting(world))
        prevent("a finished task runs again", self.finished(first) != ["a", "d"], first.output())

    def fail_at_a_task(self, world):
        assert world.start("""python3 -c 'import tasks; [tasks.submit(text) for text in "ab"]'""").exit_code() == 0
        worker = self.start_worker(world, "raise ValueError")
        until("the task is tried again", lambda: worker.output().count("began a") > 1)
        assert self.waiting(world) == ["a"]

    def plan(self):
        for fault in FAULTS:
            self.holds(self.lose_a_worker, fault)
        self.holds(self.continue_with_an_outdated_list)
        self.holds(self.fail_at_a_task)
        self.control("two workers have one task", "tasks.py", r"wait=0", self.lose_a_worker, "killed",
                     instead="shared=True")
        self.control("a finished task runs again", "tasks.py", r"client\.get\(task\.key\)",
                     self.continue_with_an_outdated_list, instead="True")


class WebServer(Leader):
    stop_signal = signal.SIGTERM
    at_once = 12

    def command(self, world, flags=""):
        [printed] = [span for span in RECIPES.inline_code() if span.startswith(f"{self.program} ")]
        return f"exec {printed} {self.listen}{free_port()} {flags}"

    def sessions(self, world):
        """Those of the leader and of the other candidates."""
        shown = world.member.served("GET", "/v1/elections/billing/scheduler").json()
        return {each["session"] for each in shown.get("holders", []) + shown.get("waiters", [])}

    def start_server(self, world, flags=""):
        host = world.start(self.command(world, flags))
        until("both workers campaign", lambda: len(self.sessions(world)) == 2)
        world.await_invoice(host)
        assert host.to_database.dials == 1, "several workers run the work"
        return host

    def lose_the_leading_worker(self, world, number):
        host = world.start_holder(self.command(world), [b"COMMIT"])
        [leader] = world.member.served("GET", "/v1/elections/billing/scheduler").json()["holders"]
        assert os.getsid(leader["pid"]) == host.process.pid != leader["pid"]
        os.kill(leader["pid"], number)
        world.await_invoice(host)
        deliver_late(host)
        world.check_invoices()

    def shut_down(self, world):
        host = self.start_server(world)
        host.process.terminate()
        host.exit_code()
        prevent("the leadership outlives the server", self.sessions(world))

    def after_a_restore(self, world):
        host = self.start_server(world)
        restore(world)
        until("both loops have ended", lambda: host.output().count("Exception in thread") >= 2)
        prevent("the workers keep serving", not wait_until(lambda: host.output().count(self.exit_line) >= 2, 20))
        return host

    def plan(self):
        require(f"/usr/bin/{self.program}", modules=["starlette"])
        self.control("the workers keep serving", "background.py", r"os\.kill.*", self.after_a_restore, instead="pass")
        self.control("issued twice", "billing.py", ".*# with every write", self.take_over, "paused", [b"BEGIN"])
        self.control("the leadership outlives", "background.py", r"shutdown\.set.*\n.*", self.shut_down, instead="pass")
        self.holds_at_each(self.steps, self.take_over)
        for number in signal.SIGKILL, signal.SIGSTOP:
            self.holds(self.lose_the_leading_worker, number)
        self.holds(self.shut_down)
        self.holds(self.after_a_restore)


class Gunicorn(WebServer, unittest.TestCase):
    program, listen, exit_line = "gunicorn", "--bind 127.0.0.1:", "Worker exiting"

    def after_a_restore(self, world):
        world.await_invoice(super().after_a_restore(world))
        world.check_invoices()

    def reload(self, world, flags):
        host = self.start_server(world, flags)
        old = self.sessions(world)
        host.process.send_signal(signal.SIGHUP)
        until("only the new workers campaign", lambda: len(new := self.sessions(world)) == 2 and not new & old)
        world.await_invoice(host)
        world.check_invoices()

    def plan(self):
        super().plan()
        for flags in "", "--preload", "--threads 2":
            self.holds(self.reload, flags)


class Uvicorn(WebServer, unittest.TestCase):
    program, listen, exit_line = "uvicorn", "--host 127.0.0.1 --port ", "Finished server process"


class Java(Leader, unittest.TestCase):
    steps = [b"user\0", b"fence(", b"INSERT", b"COMMIT", b"COMMIT"]  # from the login to the last response
    has_read = [b"COMMIT", b"COMMIT"]
    stop_signal = signal.SIGTERM
    at_once = 8
    DRIVER = Path("/usr/share/java/postgresql.jar")

    def command(self, world):
        return f"exec {shlex.join(self.java)} {'Billing' if world.files is FILES else 'Billing.java'}"

    def shut_down(self, world):
        host = world.start(self.command(world))
        world.await_invoice(host)
        with (db := world.connect()).transaction():
            db.execute("LOCK invoices")
            until("its statement waits", lambda: world.is_blocked(host))
            host.process.terminate()
            host.exit_code()
            prevent("the leadership outlives the program",
                    world.member.served("GET", "/v1/elections/billing/scheduler").status != 404)

    def hand_over_to_python(self, world):
        java = world.start(self.command(world))
        world.await_invoice(java)
        python = world.start("exec python3 billing.py")
        until("Python campaigns",
              lambda: world.member.served("GET", "/v1/elections/billing/scheduler").json().get("waiters"))
        java.process.terminate()
        world.await_invoice(python)
        world.check_invoices()

    def plan(self):
        require("/usr/bin/javac", self.DRIVER)
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "Billing.java").write_text(FILES["Billing.java"])
        self.java = java_package.install(folder, [folder / "Billing.java"], jars=[self.DRIVER])
        self.control("issued twice", "Billing.java", r".*fence\(.*", self.take_over, "paused", [b"COMMIT"])
        for line in ".*onStop.*", ".*addShutdownHook.*":
            self.control("the leadership outlives", "Billing.java", line, self.shut_down)
        self.holds_at_each(self.steps, self.take_over)
        self.holds(self.shut_down)
        self.holds(self.hand_over_to_python)


class Curator(Leader, unittest.TestCase):
    """The czxid of a latch's node serves as a fencing token."""

    steps, has_read, stop_signal, at_once = Java.steps, Java.has_read, Java.stop_signal, Java.at_once
    jars = [f"/usr/share/java/{name}.jar" for name in
            ["curator-client", "curator-framework", "curator-recipes", "guava", "postgresql", "slf4j-nop", "zookeeper"]]
    variables = {"CLASSPATH": os.pathsep.join(jars),
                 "JAVA_TOOL_OPTIONS": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Xmx128m"}

    def command(self, world):
        if world.files is FILES:
            return f'exec java -cp "$CLASSPATH:{self.classes}" Latch'
        return "exec java Latch.java"

    def plan(self):
        require("/usr/bin/javac", *self.jars)
        self.classes = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.classes / "Latch.java").write_text(FILES["Latch.java"])
        subprocess.run(["/usr/bin/javac", "Latch.java"], cwd=self.classes, env=self.variables, check=True)
        self.control("issued twice", "Latch.java", r".*fence\(.*", self.take_over, "paused", [b"COMMIT"])
        self.holds_at_each(self.steps, self.take_over)


class Nightly(Job, unittest.TestCase):
    table = "reminders"
    steps = [b"fence(", b"INSERT", b"COMMIT", b"COMMIT"]  # the last is the response
    at_once, cancels = 6, True
    ONCE = """class Once {
                public static void main(String[] arguments) throws Exception {
                  try (var client = new coord.Client()) { while (!Nightly.remind(client)) Thread.sleep(200); }
                }
              }"""
    SPRING = """public class Spring {
                  @org.springframework.scheduling.annotation.Scheduled(fixedDelay = 100)
                  public void tick() { System.out.println("tick"); }

                  public static void main(String[] arguments) {
                    new org.springframework.context.annotation.AnnotationConfigApplicationContext(
                        Jobs.class, Spring.class,  // in place of @EnableScheduling, which fails in Debian's Spring:
                        org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor.class)
                        .registerShutdownHook();
                  }
                }"""
    JARS = [Path(f"/usr/share/java/{name}.jar") for name in (
        "postgresql", "commons-logging", *(f"spring3-{part}" for part in (
            "aop", "beans", "context", "core", "expression")))]

    def command(self, world, main="Once"):
        if world.files is FILES:
            return f"exec {shlex.join(self.java)} {main}"
        (world.directory / "Once.java").write_text(self.ONCE)
        return (f"javac -cp {self.java[-1]} -d $$ Nightly.java Once.java && "
                f"exec {shlex.join(self.java[:-1])} $$:{self.java[-1]} {main}")

    def check(self, world):
        reminded = world.column("SELECT customer FROM reminders ORDER BY day, customer")
        days = world.column("SELECT DISTINCT day FROM reminders")  # two, if the scenario has passed 3:00
        prevent("reminded twice", len(reminded) > 3 * len(days), reminded)
        assert days and reminded == [1, 2, 3] * len(days), reminded

    def shut_down_within_the_statement(self, world):
        with (db := world.connect()).transaction():
            db.execute("LOCK reminders")
            replica = world.start(self.command(world, "Nightly"))
            until("its statement runs", lambda: world.is_blocked(replica))
            replica.process.terminate()
            replica.exit_code()
            prevent("the statement runs on", world.is_blocked(replica))
        world.start(self.command(world, "Nightly"))
        until("the run is done", lambda: world.member.served("GET", "/v1/jobs/reminders").json()["last_done"])
        self.check(world)

    def with_spring(self, world):
        """A run holds up no other scheduled method, and a shutdown hands the run on."""
        command = self.command(world, "Spring")
        with (db := world.connect()).transaction():
            db.execute("LOCK reminders")
            replica = world.start(command)
            until("its statement runs", lambda: world.is_blocked(replica))
            ticks = replica.output().count("tick")
            until("its other method runs", lambda: replica.output().count("tick") > ticks + 2)
            replica.process.terminate()
            replica.exit_code()
            assert not world.is_blocked(replica)
            assert world.member.served("GET", "/v1/locks/reminders").status == 404
        world.start(command)
        until("the run is done", lambda: world.member.served("GET", "/v1/jobs/reminders").json()["last_done"])
        self.check(world)

    def return_while_another_replica_works(self, world):
        with (db := world.connect()).transaction():
            db.execute("LOCK reminders")
            replica = world.start(self.command(world))
            until("its statement runs", lambda: world.is_blocked(replica))
            assert world.start(self.command(world, "Idle")).exit_code() == 0
        assert replica.exit_code() == 0
        self.check(world)

    def plan(self):
        require("/usr/bin/javac", *self.JARS)
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        idle = self.ONCE.replace("Once", "Idle").replace("while (!", "if (")
        for name, text in [("Nightly.java", FILES["Nightly.java"]), ("Jobs.java", FILES["Jobs.java"]),
                           ("Once.java", self.ONCE), ("Idle.java", idle), ("Spring.java", self.SPRING)]:
            (folder / name).write_text(text)
        self.java = java_package.install(folder, list(folder.iterdir()), jars=self.JARS)
        super().plan()
        self.holds(self.shut_down_within_the_statement)
        self.holds(self.return_while_another_replica_works)
        self.holds(self.with_spring)
        self.control("reminded twice", "Nightly.java", r"fence.execute.*", self.take_over, "paused", self.steps[1:3])
        self.control("reminded twice", "Nightly.java", r'EXCEPT[^"]*', self.take_over, "killed", self.steps)
        self.control("the statement runs on", "Nightly.java", r"run.onStop.ins.*", self.shut_down_within_the_statement)


class RateLimit(Recipe, unittest.TestCase):
    LIMIT, WINDOW_S = 20, 10
    REPLICA = "exec python3 -uc 'import limit, sys\nfor user in sys.stdin: print(\"=\", limit.admits(user.strip()))'"

    def answers(self, replica):
        return [word == "True" for word in re.findall(r"= (\w+)\n", replica.output())]

    def admitted(self, replicas, user, requests=1):
        """How many pass, if each replica gets this many requests at once."""
        before = {replica: len(self.answers(replica)) for replica in replicas}
        for replica in replicas:
            replica.process.stdin.write(f"{user}\n".encode() * requests)
        until("all have answered", lambda: all(len(self.answers(each)) == before[each] + requests for each in replicas))
        return sum(sum(self.answers(replica)[-requests:]) for replica in replicas)

    def lose_the_first_replica(self, world, fault, marks):
        first, *others = [world.start(self.REPLICA) for _ in range(3)]
        for replica in world.hosts:
            until("the replica is connected", lambda: self.admitted([replica], replica.name))
        started = time.monotonic()
        first.to_coord.marks = list(marks)
        first.process.stdin.write(b"ann\n")
        until("the replica is at its step", first.to_coord.reached.is_set)
        first.suffer(fault)
        passed = self.admitted(others, "ann", self.LIMIT)
        if time.monotonic() - started < self.WINDOW_S:  # otherwise a stall has opened a second window
            left = self.LIMIT - (len(marks) - 1)  # the first replica's request counts if it has a response
            timeouts = sum(replica.output().count("cannot count") for replica in others)
            assert left - timeouts <= passed <= left, passed

        def admits_again():
            time.sleep(0.5)  # the polling interval; these requests must not extend the window
            return self.admitted(others, "ann")

        prevent("the limit never resets", not wait_until(admits_again, 2 * self.WINDOW_S))
        assert time.monotonic() - started >= self.WINDOW_S
        if fault == "cut off":
            until("the cut-off replica refuses", lambda: not self.answers(first)[-1])
        first.recover()
        until("no counter is left", lambda: world.member.served("GET", "/v1/kv/rate/ann").status == 404)

    def correct_the_counter(self, world, command):
        replica = world.start(self.REPLICA)
        until("a request is counted", lambda: self.admitted([replica], "ann"))
        assert world.start(command).exit_code() == 0
        until("the user is refused", lambda: not self.admitted([replica], "ann", self.LIMIT))
        prevent("the limit never resets", not wait_until(
            lambda: world.member.served("GET", "/v1/kv/rate/ann").status == 404, 2 * self.WINDOW_S))
        until("the user is admitted again", lambda: self.admitted([replica], "ann"))

    def refund(self, world):
        world.cluster.coordctl("put", "rate/ann", "20", "--ttl", "1h")
        assert world.start("""python3 -c 'import limit; limit.refund("ann"); limit.refund("bob")'""").exit_code() == 0
        counters = world.cluster.coordctl("-o", "json", "get", "rate/", "--prefix").stdout
        assert '"19"' in counters and "remaining_ms" in counters and "bob" not in counters, counters

    def plan(self):
        reset = "coordctl put rate/ann 0"
        for command in reset, """python3 -c 'import coord; coord.Client().increment("rate/ann", -1)'""":
            self.holds(self.correct_the_counter, command)
        self.control("the limit never resets", "limit.py", r"client\.put.*", self.correct_the_counter, reset,
                     instead="pass")
        self.holds(self.refund)
        steps = [b"rate/ann", b'"results"']  # the request, and its response
        self.holds_at_each(steps, self.lose_the_first_replica)
        self.control("the limit never resets", "limit.py", r", ttl=10(.*\n.*\n *)client\.put.*",
                     self.lose_the_first_replica, "killed", steps, instead=r"\1pass")


if __name__ == "__main__":
    unittest.main()
