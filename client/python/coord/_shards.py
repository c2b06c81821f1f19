"""A group's worker on the I/O thread: it follows its assignment, and releases each shard after its work has ended."""

import asyncio

from ._cluster import Call
from ._core import Core
from ._errors import Error, invalid
from ._holds import Terms, Unguarded, for_election
from ._http import Request
from ._log import log
from ._pool import Use
from ._service import Duty, Service
from ._tasks import now, spawn
from ._threads import Signal, set_within, until_set
from ._trouble import UNMARKED, Mark
from ._values import Data, Json, read_bytes, read_key, to_duration, to_json

_POLL = 5.0  # a silent member delays a hand-over by this and the call's patience
_HUNG_AFTER = 10.0  # for how long a grant may wait for the work of the shard's last grant, which was broken
_MARK_REVIEW = 0.5  # marks end without a signal
_MARK_RETRY = 5.0  # long, because each failure is logged

Grant = tuple[int, int]  # a shard's number and token


class GroupTerms(Terms):
    """Without `names`, a worker has a session to itself like a lease, and its release revokes that session."""

    def __str__(self) -> str:
        return f"worker of {read_key(self.arguments['name'])!r}"


def for_group(name: Data, value: Data, *, shards: int, work: object, ttl: float, delay: float, worker_id: Data | None,
              return_within: float, guard: Unguarded | None) -> Terms:
    if bool(shards) != (work is not None):
        raise invalid("shards and work go together: pass both, or neither to only register")
    arguments = for_election(name, value, ttl=ttl, wait=None, delay=delay, guard=guard).arguments
    if worker_id is not None:
        arguments["id"] = to_json(worker_id)
    if return_within:
        if worker_id is None:
            raise invalid("return_within needs a worker_id")
        arguments["return_within"] = to_duration(return_within)
    return GroupTerms("group", [], ttl, None, arguments | {"shards": shards}, guard)


class ShardDuty(Duty):
    def __init__(self, worker: Duty, group: bytes, grant: Grant) -> None:
        # Its name is the middle of the guard "shard:GROUP:NUMBER:TOKEN".
        super().__init__(Terms("shard", [b"%s:%d" % (group, grant[0])], worker.ttl, None, {}, worker.terms.guard))
        self.number, self.token = grant
        self.session, self.active = worker.session, True
        self.shown: Mark | None = UNMARKED  # what the cluster has; None if that is unknown


async def serve(core: Core, service: Service, worker: Duty) -> None:
    await _Assignment(core, service, worker).run()


class _Assignment:
    """The shards of one session."""

    def __init__(self, core: Core, service: Service, worker: Duty) -> None:
        assert worker.session is not None
        self._core, self._service, self._worker, self._session = core, service, worker, worker.session
        self._name = read_bytes(worker.terms.arguments["name"])
        self._query: Json = {"name": self._name, "session": self._session.id}
        # A released grant stays until a response lacks it, so that it is not started twice.
        self._duties: dict[Grant, ShardDuty] = {}
        self._owning: dict[int, asyncio.Task[None]] = {}  # for the latest grant of each shard
        self._releases: list[str] = []
        self._has_releases = Signal()
        self._hung = Signal()  # it leaves, and joins again when all its work has ended
        worker.on_loss, worker.verify = self._lose_all, self._verify

    async def run(self) -> None:
        service, worker = self._service, self._worker
        await service.unless_stopped(worker, self._write("POST", worker.terms.arguments))
        if not worker.may_run() or service.leaving.is_set():
            return
        service.retries.accepted = True
        service.started.set()
        helpers = spawn(self._follow()), spawn(self._send_releases()), spawn(self._send_marks())
        try:
            await until_set(worker.stop, service.leaving)
            if self._owning:  # later grants start no work
                await asyncio.wait(self._owning.values())
        finally:
            for task in helpers:
                task.cancel()

    async def _follow(self) -> None:
        """Versions have no order, so only one poll runs at a time."""
        async def poll() -> Json:
            request = Request("GET", "groups/", self._query | {"version": version, "timeout": None})
            cluster = self._core.cluster
            return (await cluster.call(Call(request, cluster.deadline() + _POLL, Use.POLL, now() + _POLL))).json
        version = None
        with self._service.catching():
            while self._worker.held():
                assignment = await self._service.retries.run(self._core, poll)
                version, self._worker.since = assignment["version"], int(assignment["revision"])
                self._apply(_read_grants(assignment))
                if not assignment["joined"]:
                    return self._worker.stop.set()

    def _apply(self, grants: dict[Grant, bool]) -> None:
        for grant in self._duties.keys() - grants.keys():
            self._duties.pop(grant).lose(_taken())
        for grant, wanted in grants.items():
            if (duty := self._duties.get(grant)) is None:
                self._duties[grant] = duty = ShardDuty(self._worker, self._name, grant)
                self._owning[duty.number] = spawn(self._own(duty, self._owning.get(duty.number)))
            if wanted or not self._worker.may_run():
                duty.stop.set()

    async def _own(self, duty: ShardDuty, earlier: asyncio.Task[None] | None) -> None:
        if earlier is not None:  # a broken shard can return while its work still runs
            await self._await_earlier(duty, earlier)
        while duty.may_run() and not self._session.is_fresh() and not self._service.leaving.is_set():
            await asyncio.sleep(0.05)  # or it could be lost at once
        await self._service.perform(duty)
        await until_set(duty.stop, self._service.leaving)
        await duty.await_writes(self._core.cluster.deadline())
        if self._session.may_let_go():  # also of a broken shard, whose next owner waits for that
            self._releases.append(f"{duty.number}:{duty.token}")
            self._has_releases.set()
        duty.active = False
        duty.stop.set()
        if earlier is not None:  # the next grant, and the end of the session, wait only for this task
            await asyncio.wait([earlier])

    async def _await_earlier(self, duty: ShardDuty, earlier: asyncio.Task[None]) -> None:
        """Returns when that has ended, or the duty must not start."""
        ended = Signal()
        earlier.add_done_callback(lambda _: ended.set())
        if await set_within(_HUNG_AFTER, ended, duty.stop, self._service.leaving):
            return
        if self._service.reports:
            duty.trouble.show(("hung", "the work of its last grant has not ended", 0))
            self._service.troubled.set()
            await until_set(ended, duty.stop, self._service.leaving)
            return duty.trouble.show(UNMARKED)
        log.warning("the %s leaves until its work has ended: that for the %s does not stop", self._worker, duty)
        self._hung.set()
        for each in self._worker, *self._duties.values():
            each.stop.set()

    async def _send_releases(self) -> None:
        unannounced = [self._service.leaving, self._hung]
        with self._service.catching():
            while True:
                await until_set(self._has_releases, *unannounced)
                if any(each.is_set() for each in unannounced):  # first, or the released shards would come back
                    await self._write("DELETE", {})
                    unannounced = []
                self._has_releases.clear()
                releases, self._releases = self._releases, []
                if releases:
                    await self._write("PUT", {"release": ",".join(releases)})

    async def _send_marks(self) -> None:
        """Outside the lane of the releases, which a mark must not delay. No error here ends the worker."""
        while True:
            marked = any(duty.shown != UNMARKED for duty in self._duties.values())
            await set_within(_MARK_REVIEW if marked else None, self._service.troubled)
            self._service.troubled.clear()
            for duty in list(self._duties.values()):
                if (mark := duty.trouble.mark()) == duty.shown or not duty.held():
                    continue
                body = {"mark": mark[0], "shard": duty.number, "token": duty.token, "reason": to_json(mark[1])}
                try:
                    request = Request("PUT", "groups/", self._query, body)
                    await self._core.cluster.call(Call(request, self._core.cluster.deadline(), writes=True))
                    duty.shown = mark
                except Error as error:
                    duty.shown = duty.shown if error.outcome == "notApplied" else None
                    log.warning("the %s cannot be marked as %s: %s", duty, mark[0], error)
                    await asyncio.sleep(_MARK_RETRY)
                    self._service.troubled.set()
                    break

    async def _write(self, method: str, arguments: Json) -> None:
        """Each of these writes is safe to repeat."""
        async def attempt() -> None:
            call = Call(request, self._core.cluster.deadline(), eager=method != "POST", writes=True)
            try:
                await self._core.cluster.call(call, lanes.claims if method == "POST" else lanes.releases)
            except Error as error:
                if error.code not in ("sessionExpired", "leaseNotFound"):
                    raise
                self._session.dismiss(error.message)
        body = {name: value for name, value in arguments.items() if name != "name"}
        request = Request(method, "groups/", self._query, body or None)
        lanes = self._core.sessions.lanes
        await self._service.retries.run(self._core, attempt)

    async def _verify(self) -> None:
        """Finds a break that a silent poll holds back. It judges only the grants from before its request."""
        known = self._duties.copy()
        shown = await self._session.call("GET", "groups/", self._query)
        for grant in known.keys() - _read_grants(shown.json).keys():
            known[grant].lose(_taken())

    def _lose_all(self) -> None:
        assert self._worker.loss is not None
        for duty in self._duties.values():
            duty.lose(self._worker.loss)
        self._worker.stop.set()


def _read_grants(assignment: Json) -> dict[Grant, bool]:
    """Whether each is wanted back."""
    return {(int(shard["number"]), int(shard["token"])): shard["wanted"] for shard in assignment["shards"]}


def _taken() -> Error:
    return Error("lockNotHeld", "it was broken, or its session has ended")
