"""The members of the cluster, and the choice of the one that gets the requests.

A survey greets all known addresses at once, so a dead member costs no timeout. It runs at the start, after each
failure, and periodically. A survey is short, but its greetings outlive it and count for the next: a distant member gets
the time that it needs, and a balancer with a hung member is soon asked again.
"""

import asyncio
from collections import Counter

from ._errors import PATH_FAILURES, TRANSIENT, Error, make_error
from ._http import Request, Response
from ._pool import Pool
from ._settings import Settings
from ._tasks import SingleFlight, first_success, now, spawn
from ._values import Json

# How long a survey waits for further responses, once it has enough to decide, and before that.
_GRACE, _GRACE_UNDECIDED = 0.05, 0.5
_GREETINGS_MAX = 4  # outstanding at one address
_SILENCE_MIN = 5.0  # before a greeting fails
_SLOWNESS_MAX = 3.0
_NEXT_LOGIN_AFTER = 1.0


class Directory:
    def __init__(self, settings: Settings, pool: Pool) -> None:
        self.survey = SingleFlight(self._survey)
        self._settings, self._pool = settings, pool
        self._addresses = list(settings.endpoints)  # configured and discovered; the latest to fail is last
        self._listed: dict[str, str] = {}  # the endpoints that surveys have shown, by member id
        self._greetings: dict[asyncio.Task[Json], str] = {}  # with their addresses; the oldest is first
        self._credentials = pool.credentials  # of those greetings
        self._slowness = 1.0  # a factor on the time limits; grows while the members are silent
        self._current: str | None = None  # the latest survey's choice
        self._needs_survey = True
        self._suspect: str | None = None  # the failure that the next survey is for

    async def choose(self) -> str:
        """The address for the next request: the leader's, or that of a member which forwards to it."""
        if self._current is None or (self._needs_survey and not self._pool.is_balancer(self._current)):
            return await self.survey()
        if self._needs_survey:  # a balancer's next member may work, and a retry must not need two successes in a row
            self.survey.start()
        return self._current

    def slow(self, address: str | None) -> None:
        self._needs_survey |= self._current == address

    def failed(self, address: str) -> None:
        self._addresses.sort(key=lambda each: each == address)
        if self._current == address:
            self._needs_survey, self._suspect = True, address

    async def send_anonymously(self, request: Request) -> Response:
        """For a login, without which there may be no survey. The first response counts, even a refusal."""
        async def send(address: str) -> Response | Error:
            try:
                return await self._pool.send_anonymously(address, request, max(2.0, self._settings.timeout / 2))
            except Error as error:
                if error.code in PATH_FAILURES or self._pool.cluster is None:  # it may be another cluster's refusal
                    self.failed(address)
                if error.code in PATH_FAILURES:
                    raise
                return error
        # A configured address may be a balancer, and the only way to the members, so it gets an early second try.
        configured = [address for address in self._addresses if address in self._settings.endpoints]
        others = [address for address in self._addresses if address not in configured]
        chosen = [self._current] if self._current and not self._needs_survey else []
        addresses = [*dict.fromkeys(chosen + configured), *configured[:1], *others]
        if isinstance(result := await first_success(send, addresses, _NEXT_LOGIN_AFTER), Error):
            raise result
        return result

    async def _survey(self) -> str:
        views, errors = await self._ask_all()
        codes = {error.code for error in errors.values()}
        if "unauthenticated" in codes and self._credentials is not self._pool.credentials:  # the refusal is outdated
            return await self._survey()
        self._slowness = 1.0 if views or not self._greetings else min(1.2 * self._slowness, _SLOWNESS_MAX)
        if self._current and not views and self._current in errors and errors[self._current].code == "overloaded":
            return self._use(self._current)  # its open connections still carry renewals
        if not views or (self._pool.cluster is None and "unauthenticated" in codes):
            for address in views:  # the next login must go to a member that demands one
                self.failed(address)
            raise _summarize(list(errors.values()))
        self._pool.cluster = self._pool.cluster or self._elect_cluster(views)
        views = {address: view for address, view in views.items() if view["cluster"] == self._pool.cluster}

        def rank(address: str) -> tuple[bool, ...]:
            view = views[address]
            votes = any(member["id"] == view["member"] and member["role"] != "learner" for member in view["members"])
            return (view["leader"] is not None, address != self._suspect, not view.get("draining"),
                    view["leader"] == view["member"], votes, address == self._current)
        best = max(views, key=rank)
        self._remember(views[best])
        # A member that has responded at a configured address needs no second one, which the client may not reach.
        reached = {view["member"] for address, view in views.items() if address in self._settings.endpoints}
        listed = [endpoint for member, endpoint in self._listed.items() if endpoint and member not in reached]
        for address in set(listed) - set(self._addresses):  # DNS may be down when the member is needed
            spawn(self._pool.network.resolve(address))
        self._addresses = list(dict.fromkeys([best, *self._settings.endpoints, *listed]))
        return self._use(best)

    def _use(self, address: str) -> str:
        self._current, self._needs_survey, self._suspect = address, False, None
        self._pool.concentrate_on(address)
        return address

    def _remember(self, view: Json) -> None:
        # A member that has just restarted may know no endpoints, and one without a leader may have an old list.
        # Neither must make the client forget a member.
        listed = {member["id"]: member["endpoint"] or self._listed.get(member["id"], "") for member in view["members"]}
        self._listed = listed if view["leader"] is not None else {**self._listed, **listed}

    async def _ask_all(self) -> tuple[dict[str, Json], dict[str, Error]]:
        self._greet_all()
        views: dict[str, Json] = {}
        errors: dict[str, Error] = {}
        silent, until = set(self._addresses), now() + _GRACE_UNDECIDED * self._slowness
        while silent and now() < until:
            done, _ = await asyncio.wait(self._greetings, timeout=until - now(), return_when=asyncio.FIRST_COMPLETED)
            had_views = bool(views)
            for task in done:
                silent.discard(address := self._greetings.pop(task))
                try:
                    views[address] = task.result()
                except Error as error:
                    errors[address] = error
            if views and not had_views:
                until = now() + _GRACE_UNDECIDED
            if views and self._can_decide(views):
                until = min(until, now() + _GRACE)
        return views, errors | {address: Error("unreachable", f"{address} did not respond") for address in silent}

    def _greet_all(self) -> None:
        if self._credentials is not self._pool.credentials:
            self._credentials, self._greetings = self._pool.credentials, {}
        silence = max(_SILENCE_MIN * self._slowness, self._settings.timeout)
        self._greetings = {task: address for task, address in self._greetings.items() if not task.done()}
        for address in self._addresses:
            earlier = [task for task, each in self._greetings.items() if each == address]
            if len(earlier) >= _GREETINGS_MAX:  # the oldest stays, in case the member is only slow
                earlier[1].cancel()
                del self._greetings[earlier[1]]
            self._greetings[spawn(self._pool.greet(address, silence))] = address

    def _can_decide(self, views: dict[str, Json]) -> bool:
        if self._pool.cluster is None and not self._majority(views):
            return False
        return any(address != self._suspect and view["leader"] is not None for address, view in views.items())

    def _majority(self, views: dict[str, Json]) -> str | None:
        cluster, count = Counter(str(view["cluster"]) for view in views.values()).most_common(1)[0]
        return cluster if 2 * count > len(self._settings.endpoints) else None

    def _elect_cluster(self, views: dict[str, Json]) -> str:
        clusters = {str(view["cluster"]) for view in views.values()}
        if cluster := (clusters.pop() if len(clusters) == 1 else self._majority(views)):
            return cluster
        found = ", ".join(f"{address} to {view['cluster']}" for address, view in sorted(views.items()))
        raise Error("wrongCluster", f"the endpoints belong to different clusters ({found}): check them, and the "
                                    "members' --initial-cluster")


def _summarize(errors: list[Error]) -> Error:
    """The error of a survey without a usable member. It is final only if no member may yet respond."""
    first = max(errors, key=lambda error: (error.code == "unauthenticated", error.code in TRANSIENT))
    code = "unreachable" if first.code in ("connectionLost", "deadlineExceeded") else first.code
    return make_error(code, "; ".join(sorted({error.message for error in errors})), "notApplied", first.retry_after)
