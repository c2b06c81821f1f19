"""The members of the cluster, and the choice of the one that gets the requests.

The client stays connected to two members. When the current one fails, the requests go to the second, so a fleet needs
no handshakes to survive a failover. Without a second, a search visits one endpoint after another. Moving to the leader
and replacing the second are left to a review, which each client holds at a random time.

A client that stays discovers no endpoints. One of the configured ones, its home, takes the leader's place.
"""

import asyncio
import contextlib
import random
from collections import Counter, defaultdict
from collections.abc import Callable

from ._errors import PATH_FAILURES, TRANSIENT, Error, make_error
from ._http import Request, Response
from ._log import log
from ._pool import STALL, Endpoint, Pool, Use
from ._settings import Settings
from ._tasks import SingleFlight, first_success, now, spawn
from ._values import Json

_Visits = dict[asyncio.Task[Error | None], Endpoint]

_GRACE = 0.05  # how long requests wait for a better endpoint than one that may work
_CROWD_STALL = 2.0
_NEXT_LOGIN_AFTER = 1.0
_REVIEW_INTERVAL = 20.0  # on average, and at most half as long again; proxies close idle connections after 60 s
_REVIEW_PATIENCE = 6.0  # for one visit, which may be slow because a fleet is connecting
_LOSS_CHECK_INTERVAL = 2.0
_REVIEW_AFTER_LOSS = 3.0, 20.0
_FOREIGN_MAX = 30.0  # for how long only other clusters may respond before the silent addresses no longer count


class Directory:
    def __init__(self, settings: Settings, pool: Pool) -> None:
        self.search = SingleFlight(self._search)
        self._settings, self._pool = settings, pool
        self._configured = [pool.endpoint(address) for address in settings.endpoints]
        self._endpoints = list(self._configured)  # and the discovered ones
        self._listed: dict[str, str] = {}  # the addresses that views have shown, by member id
        self._leader: str | None = None  # the id in the latest view that had one
        self._suspects: dict[Endpoint, float] = {}  # since when; until a visit or a later request succeeds
        # They spread a fleet over equal members, even if all its processes call random.seed() alike.
        self._lots = defaultdict[Endpoint, float](random.SystemRandom().random)
        self._home = max(self._configured, key=self._lots.__getitem__) if settings.stay else None
        self._foreign_since: float | None = None  # searches have found another cluster, and no member of this one

    async def choose(self) -> Endpoint:
        """The endpoint for the next request: the leader's, or that of a member which forwards to it."""
        current = self._pool.current
        if current and current not in self._suspects and (current.is_connected() or not self._has_second()):
            return current
        if current and current in self._suspects and (current.is_ready() or _may_rotate(current)):
            # The next try may work, and the other addresses may be out of reach or slow to accept.
            await asyncio.wait([self.search.start()], timeout=self._suspects[current] + _GRACE - now())
            return self._pool.current or current
        return await self.search()

    def failed(self, endpoint: Endpoint) -> None:
        self._suspects.setdefault(endpoint, now())

    def served(self, endpoint: Endpoint, sent_at: float) -> None:
        self._foreign_since = None
        if self._suspects.get(endpoint, sent_at) < sent_at:
            del self._suspects[endpoint]

    def has_alternative(self) -> bool:
        """Whether another member may be reached without a search."""
        return self._has_second() or bool(self._pool.current and self._pool.current.may_be_balancer)

    async def send_anonymously(self, request: Request) -> Response:
        """For a login, without which there may be no search. The first response counts, even a refusal."""
        async def send(endpoint: Endpoint) -> Response | Error:
            silence = max(2.0, self._settings.timeout / 2)
            try:
                connection = await endpoint.take(silence, Use.LOGIN)
                return await asyncio.shield(spawn(endpoint.send(connection, request, {}, silence, Use.LOGIN)))
            except Error as error:
                if error.code in PATH_FAILURES or self._pool.cluster is None:  # it may be another cluster's refusal
                    self._suspects[endpoint] = now()
                if error.code in PATH_FAILURES:
                    raise
                return error
        # A configured address may be a balancer, and the only way to the members, so it gets an early second try.
        endpoints = self._suspects_last()
        first = [each for each in endpoints if each in self._configured or self._is_usable(each)]
        order = [*first, first[0], *(each for each in endpoints if each not in first)]
        if isinstance(result := await first_success(send, order, _NEXT_LOGIN_AFTER), Error):
            raise result
        return result

    async def review_periodically(self) -> None:
        interval = 1.0  # short at first, because the members of a new cluster publish their endpoints late
        while True:
            current, had_second = self._pool.current, self._has_second()
            if self._home and not had_second and len(self._configured) > 1:  # its only other member may be restarting
                interval = min(interval, _REVIEW_INTERVAL / 2)
            due = now() + interval * random.uniform(0.5, 1.5)
            while (left := due + self._pool.lag.of_dial - now()) > 0:  # a starved client has more urgent work
                await asyncio.sleep(min(_LOSS_CHECK_INTERVAL, left))
                if not (current and self._is_usable(current)) or had_second > self._has_second():
                    await asyncio.sleep(random.uniform(*_REVIEW_AFTER_LOSS))  # other clients have had the same loss
                    break
            interval = min(2 * interval, _REVIEW_INTERVAL)
            with contextlib.suppress(Error):
                await self._review()

    async def _review(self) -> None:
        """Keeps two connections alive, and follows the leader and the membership, also while the client is idle."""
        self._pool.close_idle()
        current = await self.choose()
        await self._visit_together([current, *filter(self._is_usable, self._others())][:2])
        preferred = self._home or next((each for each in self._endpoints if _is_leader(each, self._leader)), None)
        if address := self._listed.get(self._leader or ""):
            preferred = preferred or self._pool.endpoint(address)
        if preferred and preferred is not current:
            await self._visit_together([preferred])
            if self._is_fit(preferred) and (self._home or _is_leader(preferred, preferred.view["leader"])):
                self._pool.current = preferred
        for endpoint in self._others():
            if not self._has_second():
                await self._visit_together([endpoint])
        if self._home and self._has_second():  # local reads succeed at a member that is cut off, and start no search
            self._pool.current = self._ranked()[0]
        if not self._has_second() and current.may_be_balancer and len(self._listed) > 1:
            await self._visit_together([current, current])  # a second connection probably leads to another member

    async def _search(self) -> Endpoint:
        order = sorted(self._suspects_last(), key=lambda each: not each.is_dialing())  # those cost no handshake
        if self._pool.cluster is None:
            errors = await self._elect_cluster(order)
        else:
            errors = await self._visit_in_turn(order, lambda: any(map(self._is_fit, order)))
        if not self._is_usable(best := self._ranked()[0]):
            raise _summarize(self._decisive(errors) or [best.explain_stall()])
        self._pool.current = best
        return best

    def _decisive(self, errors: list[Error]) -> list[Error]:
        """Of a failed search. After a restore on fewer machines, the other addresses stay silent forever."""
        foreign = [error for error in errors if error.code == "wrongCluster"]
        if any(error.code == "overloaded" for error in errors):  # that may be a member
            self._foreign_since = None
        elif foreign and self._foreign_since is None:
            self._foreign_since = now()
            log.warning("only another cluster responds: %s", foreign[0])
        elif foreign and self._foreign_since is not None and now() >= self._foreign_since + _FOREIGN_MAX:
            return foreign
        return errors

    async def _elect_cluster(self, order: list[Endpoint]) -> list[Error]:
        """The configured endpoints may belong to several clusters. If they are those of one, its leader has most."""
        def clusters() -> dict[str, str]:
            listed = {address: each.view["cluster"] for each in filter(self._is_fit, self._configured)
                      if {member["endpoint"] for member in each.view["members"]} == set(self._settings.endpoints)
                      for address in self._settings.endpoints}
            return listed | {each.address: each.view["cluster"] for each in filter(self._is_usable, self._configured)}

        def majority() -> str | None:
            counts = Counter(clusters().values())
            return next((cluster for cluster in counts if 2 * counts[cluster] > len(self._configured)), None)
        for endpoint in order:  # DNS may be down when the others are needed
            spawn(self._pool.network.resolve(endpoint.address))
        errors = await self._visit_in_turn(order, lambda: all([majority(), any(map(self._is_fit, order))]))
        found = clusters()
        if not found or any(error.code == "unauthenticated" for error in errors):
            for address in found:  # the next login must go to a member that demands one
                self.failed(self._pool.endpoint(address))
            return errors
        self._pool.cluster = majority() if len(set(found.values())) > 1 else min(found.values())
        if self._pool.cluster is None:
            listing = ", ".join(f"{address} to {cluster}" for address, cluster in sorted(found.items()))
            raise Error("wrongCluster", f"the endpoints belong to different clusters ({listing}): check them, and the "
                                        "members' --initial-cluster")
        self._remember(self._ranked()[0].view)
        return errors

    async def _visit_together(self, endpoints: list[Endpoint]) -> None:
        await asyncio.wait([spawn(self._visit(each, Use.CALL)) for each in endpoints], timeout=_REVIEW_PATIENCE)

    async def _visit_in_turn(self, endpoints: list[Endpoint], enough: Callable[[], bool]) -> list[Error]:
        """Goes on to the next when a visit ends or stalls. A stalled visit continues, and counts for later choices."""
        visits: _Visits = {}
        for endpoint in endpoints:
            if not enough():
                visits[spawn(self._visit(endpoint, Use.RENEWAL))] = endpoint
                if endpoint is not endpoints[-1] and not endpoint.is_stalled():
                    # If most members are silent, they are probably slow, and a further dial would make that worse.
                    slow = (self._pool.cluster and 2 * sum(not each.done() for each in visits) > len(endpoints)
                            and not any(each.may_be_balancer or each.is_connected() for each in endpoints))
                    await self._await_next(visits, _CROWD_STALL if slow else STALL)
        while not enough() and await self._await_next(visits, STALL):
            pass
        errors = [visit.result() if visit.done() else endpoint.explain_stall() for visit, endpoint in visits.items()]
        return [error for error in errors if error]

    async def _await_next(self, visits: _Visits, stall: float) -> bool:
        """Returns whether a further one has ended in time."""
        pending, started_at = [visit for visit in visits if not visit.done()], now()
        while pending and (left := started_at + stall + self._pool.lag.of_dial - now()) > 0:
            if (await asyncio.wait(pending, timeout=left, return_when=asyncio.FIRST_COMPLETED))[0]:
                return True
        return False

    async def _visit(self, endpoint: Endpoint, use: Use) -> Error | None:
        try:
            await endpoint.greet(use)
        except Error as error:
            if error.code in PATH_FAILURES:
                self.failed(endpoint)
            elif error.code == "overloaded" and endpoint is self._pool.current:
                self._suspects.pop(endpoint, None)  # its open connections still carry renewals
            return error
        self._suspects.pop(endpoint, None)
        self._foreign_since = None
        if self._pool.cluster:
            self._remember(endpoint.view)
        return None

    def _remember(self, view: Json) -> None:
        # A member that has just restarted may know no endpoints, and one without a leader may have an old list.
        # Neither must make the client forget a member.
        listed = {member["id"]: member["endpoint"] or self._listed.get(member["id"], "") for member in view["members"]}
        self._listed = listed if view["leader"] is not None else {**self._listed, **listed}
        self._leader = view["leader"] or self._leader
        if self._home:
            return
        # A member that has responded at a configured address needs no second one, which the client may not reach.
        reached = [each.members for each in self._configured if each not in self._suspects]
        discovered = [self._pool.endpoint(address) for member, address in self._listed.items()
                      if address and {member} not in reached]
        for endpoint in set(discovered) - set(self._endpoints):  # DNS may be down when the member is needed
            spawn(self._pool.network.resolve(endpoint.address))
        self._endpoints = list(dict.fromkeys(filter(None, [self._pool.current, *self._configured, *discovered])))

    def _is_usable(self, endpoint: Endpoint) -> bool:
        return endpoint not in self._suspects and endpoint.is_connected()

    def _is_fit(self, endpoint: Endpoint) -> bool:
        return self._is_usable(endpoint) and not endpoint.draining and endpoint.view["leader"] is not None

    def _has_second(self) -> bool:
        return any(each is not self._pool.current and self._is_fit(each) for each in self._endpoints)

    def _others(self) -> list[Endpoint]:
        return [each for each in self._ranked() if each is not self._pool.current]

    def _suspects_last(self) -> list[Endpoint]:
        return sorted(self._ranked(), key=lambda each: self._suspects.get(each, 0.0))

    def _ranked(self) -> list[Endpoint]:
        """The best is first."""
        def rank(each: Endpoint) -> tuple[float, ...]:
            view = each.view
            learns = any(one["id"] == view["member"] and one["role"] == "learner" for one in view.get("members", []))
            role = () if self._home else (_is_leader(each, view.get("leader")), not learns)
            return (self._is_fit(each), self._is_usable(each), each.is_connected(), each not in self._suspects,
                    not each.draining, each is self._pool.current, *role, self._lots[each])
        return sorted(self._endpoints, key=rank, reverse=True)


def _may_rotate(endpoint: Endpoint) -> bool:
    return len(endpoint.members) > 1 or (endpoint.may_be_balancer and endpoint.is_connected())


def _is_leader(endpoint: Endpoint, leader: str | None) -> bool:
    return endpoint.members == {leader}


def _summarize(errors: list[Error]) -> Error:
    """The error of a search without a usable member. It is final only if no member may yet respond."""
    first = max(errors, key=lambda error: (error.code == "unauthenticated", error.code in TRANSIENT))
    code = "unreachable" if first.code in ("connectionLost", "deadlineExceeded") else first.code
    return make_error(code, "; ".join(sorted({error.message for error in errors})), "notApplied", first.retry_after)
