"""The members of the cluster, and the choice of the one that gets the requests.

The endpoints form an ordered list. The first gets the requests, and moves to the end after a failure or a silence.
The client stays connected to a second member, which then takes over, so a fleet needs no handshakes to survive a
failover. Moving to the leader and replacing the second are left to a review, which each client holds at a random time.

A client that stays discovers no endpoints. One of the configured ones, its home, takes the leader's place.
Endpoints that came from a login file are read again after a failure.
"""

import asyncio
import contextlib
import random
from collections import Counter

from ._errors import PATH_FAILURES, TRANSIENT, Error, make_error
from ._http import Request, Response
from ._log import log
from ._pool import STALL, Endpoint, Pool, Use
from ._settings import Settings, read_endpoints_line
from ._tasks import SingleFlight, first_success, now, spawn
from ._threads import Signal
from ._values import Json

_NEXT_LOGIN_AFTER = 1.0
_REVIEW_INTERVAL = 20.0  # on average, and at most half as long again; proxies close idle connections after 60 s
_REVIEW_PATIENCE = 6.0  # for one visit, which may be slow because a fleet is connecting
_LOSS_CHECK_INTERVAL = 2.0
_REVIEW_AFTER_LOSS = 3.0, 20.0
_FETCH_AFTER_CHANGE = 0.1, 2.0  # a whole fleet sees a new membership at the same time
_REREAD_INTERVAL = 1.0
_FOREIGN_MAX = 30.0  # for how long only other clusters may respond before the silent addresses no longer count


class Directory:
    def __init__(self, settings: Settings, pool: Pool) -> None:
        self._settings, self._pool = settings, pool
        self._configured = [pool.endpoint(address) for address in settings.endpoints]
        self._order = _shuffled(self._configured)  # and the discovered ones
        self._home = self._order[0] if settings.stay else None
        self._listed: dict[str, str] = {}  # the addresses that views have shown, by member id
        self._leader: str | None = None  # the id in the latest view that had one
        self._failures: dict[Endpoint, Error] = {}  # the latest of each, until it responds again
        self._foreign_since: float | None = None  # another cluster has responded, and no member of this one
        self.foreign = Error("wrongCluster", "")  # the latest response of another cluster
        self.replaced = Signal()  # set by each such response that shows this cluster to be gone
        self._reread_at = 0.0
        self._elect_once = SingleFlight(lambda: self._elect_cluster({}))

    async def choose(self) -> Endpoint:
        """The endpoint for the next request: the leader's, or that of a member which forwards to it."""
        if self._pool.cluster is None:
            await self._elect_once()
        if (current := self._pool.current) and self._is_usable(current) and not current.draining:
            return current
        if not self._is_fit(best := self._use(self._best())):
            # The request does not wait for this dial, because behind a balancer the members may be out of reach.
            order = self._others() if best.draining else self._order
            other = next((each for each in order if not each.is_connected() and not each.is_stalled()), best)
            if other is not best and not other.is_dialing():
                spawn(self._visit(other, Use.RENEWAL))
        return best

    def failed(self, endpoint: Endpoint, error: Error | None = None) -> None:
        """Without an error, it is silent."""
        self._failures[endpoint] = error or self._failures.get(endpoint) or endpoint.silence()
        self._order.sort(key=lambda each: each is endpoint)
        if self._settings.endpoints_file and now() >= self._reread_at:
            self._reread_at = now() + _REREAD_INTERVAL
            with contextlib.suppress(Error):  # the file is being replaced
                self._reconfigure(read_endpoints_line(self._settings.endpoints_file))

    def served(self, endpoint: Endpoint) -> None:
        self._failures.pop(endpoint, None)
        self._foreign_since = None
        self.replaced.clear()

    def weigh(self, error: Error) -> None:
        """Decides whether another cluster has replaced this one, as after a restore.

        Only responses count, as they arrive. An endpoint's latest failure may be old, or the client's own doing.
        """
        if error._cluster == self._pool.cluster or (error.code == "overloaded" and not error._cluster):
            self._foreign_since = None  # a member has responded, or might if the client had a free file
            self.replaced.clear()
        elif error.code == "wrongCluster":
            self.foreign = error
            if self._foreign_since is None:
                if all(each in self._failures or each.is_stalled() for each in self._order):
                    self._foreign_since = now()
                    log.warning("only another cluster responds: %s", error)
            elif now() >= self._foreign_since + _FOREIGN_MAX:  # the other addresses may stay down forever
                self.replaced.set()

    def has_failed(self, endpoint: Endpoint) -> bool:
        return endpoint in self._failures

    def explain(self, error: Error) -> Error:
        """The error of a call that could not use its endpoint. It is final only if no member may yet respond."""
        if any(each not in self._failures for each in self._order):
            return error if error.code in TRANSIENT else Error("unreachable", error.message)
        return _summarize([self._failures[each] for each in self._order])

    async def send_anonymously(self, request: Request) -> Response:
        """For a login, without which no greeting may succeed. The first response counts, even a refusal."""
        async def send(endpoint: Endpoint) -> Response | Error:
            silence = max(2.0, self._settings.timeout / 2)
            try:
                connection = await endpoint.take(silence, Use.LOGIN)
                return await asyncio.shield(spawn(endpoint.send(connection, request, {}, silence, Use.LOGIN)))
            except Error as error:
                if error.code in PATH_FAILURES or self._pool.cluster is None:  # it may be another cluster's refusal
                    self.failed(endpoint)
                self.weigh(error)
                if error.code in PATH_FAILURES:
                    raise
                return error
        # A configured address may be a balancer, and the only way to the members, so it gets an early second try.
        first = [each for each in self._order if each in self._configured or self._is_usable(each)]
        order = [*first, first[0], *(each for each in self._order if each not in first)]
        if isinstance(result := await first_success(send, order, _NEXT_LOGIN_AFTER), Error):
            raise result
        return result

    async def follow_members(self) -> None:
        while not self._home and await self._pool.members_changed.wait():
            await asyncio.sleep(random.uniform(*_FETCH_AFTER_CHANGE))
            self._pool.members_changed.clear()
            await self._visit_together([await self.choose()])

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
        preferred = self._home or next((each for each in self._order if _is_leader(each, self._leader)), None)
        if address := self._listed.get(self._leader or ""):
            preferred = preferred or self._pool.endpoint(address)
        if preferred and preferred is not current:
            await self._visit_together([preferred])
            if self._is_fit(preferred) and (self._home or _is_leader(preferred, preferred.view["leader"])):
                self._use(preferred)
        for endpoint in self._others():
            if not self._has_second():
                await self._visit_together([endpoint])
        if self._home:  # local reads succeed at a member that is cut off
            self._use(self._best())
        if not self._has_second() and current.may_be_balancer and len(self._listed) > 1:
            await self._visit_together([current, current])  # a second connection probably leads to another member

    async def _elect_cluster(self, mixed: dict[str, str]) -> None:
        """The configured endpoints may belong to several clusters. If they are those of one, its leader has most.

        `mixed` has the names with addresses in several clusters, and those clusters. Such a name votes for none.
        """
        def clusters() -> dict[str, str]:
            addresses = {each.address for each in self._configured}
            listed = {address: each.view["cluster"] for each in filter(self._is_fit, self._configured)
                      if {member["endpoint"] for member in each.view["members"]} == addresses for address in addresses}
            seen = {each.address: each.view["cluster"] for each in filter(self._is_usable, self._configured)}
            return listed | seen | mixed

        def majority() -> str | None:
            counts = Counter(cluster for address, cluster in clusters().items() if address not in mixed)
            return next((cluster for cluster in counts if 2 * counts[cluster] > len(self._configured)), None)
        for endpoint in self._order:  # DNS may be down when the others are needed
            spawn(self._pool.network.resolve(endpoint.address))
        # It goes on to the next endpoint when a visit ends or stalls. A stalled visit continues.
        untried, visits = list(self._order), {}
        while not (majority() and any(map(self._is_fit, self._order))):
            if untried:
                endpoint = untried.pop(0)
                visits[endpoint] = spawn(self._visit(endpoint, Use.RENEWAL))
            if not await self._await_any([visit for visit in visits.values() if not visit.done()]) and not untried:
                break
        if newly_mixed := await self._find_mixed([each for each in self._configured if each.address not in mixed]):
            return await self._elect_cluster(mixed | newly_mixed)
        results = [visit.result() if visit.done() else endpoint.silence() for endpoint, visit in visits.items()]
        errors = [error for error in results if error]
        if not (found := clusters()) or any(error.code == "unauthenticated" for error in errors):
            for address in found:  # the next login must go to a member that demands one
                self.failed(self._pool.endpoint(address))
            raise _summarize(errors or [self._order[0].silence()])
        self._pool.cluster = majority() if mixed or len(set(found.values())) > 1 else min(found.values())
        if self._pool.cluster is None:
            listing = ", ".join(f"{address} to {cluster}" for address, cluster in sorted(found.items()))
            raise Error("wrongCluster", f"the endpoints belong to different clusters ({listing}): check them, and the "
                                        "members' --initial-cluster")
        self._remember(self._use(self._best()).view)

    async def _find_mixed(self, endpoints: list[Endpoint]) -> dict[str, str]:
        usable = list(filter(self._is_usable, endpoints))
        found = await asyncio.gather(*(each.find_clusters() for each in usable))
        return {each.address: " and ".join(sorted(ids)) for each, ids in zip(usable, found) if len(ids) > 1}

    async def _visit_together(self, endpoints: list[Endpoint]) -> None:
        await asyncio.wait([spawn(self._visit(each, Use.CALL)) for each in endpoints], timeout=_REVIEW_PATIENCE)

    async def _await_any(self, visits: list[asyncio.Task[Error | None]]) -> bool:
        """Returns whether one has ended in time."""
        started_at = now()
        while visits and (left := started_at + STALL + self._pool.lag.of_dial - now()) > 0:
            if (await asyncio.wait(visits, timeout=left, return_when=asyncio.FIRST_COMPLETED))[0]:
                return True
        return False

    async def _visit(self, endpoint: Endpoint, use: Use) -> Error | None:
        try:
            await endpoint.greet(use)
        except Error as error:
            if endpoint.is_to_blame(error):
                self.failed(endpoint, error)
            self.weigh(error)
            return error
        self.served(endpoint)
        if self._pool.cluster:
            self._remember(endpoint.view)
            if not (self._pool.current and self._is_usable(self._pool.current)):
                self._use(self._best())  # ends the waits for its connections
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
        reached = [each.members for each in self._configured if each not in self._failures]
        discovered = [self._pool.endpoint(address) for member, address in self._listed.items()
                      if address and {member} not in reached]
        for endpoint in set(discovered) - set(self._order):  # DNS may be down when the member is needed
            spawn(self._pool.network.resolve(endpoint.address))
        self._arrange([*filter(None, [self._pool.current]), *self._configured, *discovered])

    def _reconfigure(self, addresses: list[str]) -> None:
        """An address that has left the login file stays until it fails while a listed one serves."""
        given = list(map(self._pool.endpoint, addresses))
        gone = (self._failures.keys() & self._configured) - set(given) if any(map(self._is_usable, given)) else set()
        if gone or not set(given) <= set(self._configured):
            self._configured = [each for each in dict.fromkeys(self._configured + given) if each not in gone]
            self._arrange([each for each in self._order + given if each not in gone])
            if self._home in gone:
                self._home = _shuffled(given)[0]

    def _arrange(self, wanted: list[Endpoint]) -> None:
        order = dict.fromkeys(each for each in [*self._order, *_shuffled(wanted)] if each in wanted)
        self._order = sorted(order, key=lambda each: each in self._failures)

    def _use(self, endpoint: Endpoint) -> Endpoint:
        self._pool.current = endpoint
        self._order = [endpoint, *self._others()]
        return endpoint

    def _best(self) -> Endpoint:
        """The first in the list, but standing connections go before a handshake, and so does a balancer."""
        return max(self._order, key=lambda each: (self._is_fit(each), self._is_usable(each),
                                                  each.is_ready() or bool(each.view and each.may_be_balancer)))

    def _is_usable(self, endpoint: Endpoint) -> bool:
        return endpoint not in self._failures and endpoint.is_connected()

    def _is_fit(self, endpoint: Endpoint) -> bool:
        return self._is_usable(endpoint) and not endpoint.draining and endpoint.view["leader"] is not None

    def _has_second(self) -> bool:
        return any(each is not self._pool.current and self._is_fit(each) for each in self._order)

    def _others(self) -> list[Endpoint]:
        return [each for each in self._order if each is not self._pool.current]


def _shuffled(endpoints: list[Endpoint]) -> list[Endpoint]:
    """Spreads a fleet over equal members, even if all its processes call random.seed() alike."""
    return random.SystemRandom().sample(endpoints, len(endpoints))


def _is_leader(endpoint: Endpoint, leader: str | None) -> bool:
    return endpoint.members == {leader}


def _summarize(errors: list[Error]) -> Error:
    first = max(errors, key=lambda error: (error.code == "unauthenticated", error.code == "noQuorum",
                                           error.code in TRANSIENT))
    code = "unreachable" if first.code in ("connectionLost", "deadlineExceeded") else first.code
    return make_error(code, "; ".join(sorted({error.message for error in errors})), "notApplied", first.retry_after)
