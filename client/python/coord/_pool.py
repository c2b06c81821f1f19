"""The connections to the members, by endpoint.

No request may reach another cluster that has appeared at a known address. So each names its cluster, and because a
proxy may drop that header, a new connection begins with a greeting, which asks for the member list.

Without TLS, an endpoint gets no password or token until a member has answered there: the port may demand TLS, and the
client's settings may only lack it.

A request without a connection takes the first that becomes free or is opened. An endpoint has one dial at a time, which
outlives the request that began it: otherwise the TLS handshakes of retries would keep a slow member slow.
"""

import asyncio
import contextlib
import enum
import random
import ssl
from collections.abc import Mapping

from ._errors import PATH_FAILURES, Error
from ._gil import Lag
from ._http import Connection, Request, Response
from ._log import log
from ._network import Network, Target, spares_in_use
from ._settings import Settings
from ._tasks import now, spawn
from ._values import Json

STALL = 0.5  # a dial or greeting that takes longer may have reached a hung member
_WARNING_INTERVAL = 60.0  # about a proxy's pages

_MEMBERS = Request("GET", "members", {"progress": "false"})
# Members answer it with 405. Unlike an anonymous greeting, it counts as no refusal, and unlike /livez, a proxy that
# forwards only the API passes it on.
_ANONYMOUS = Request("GET", "login", {})
_HEADERS = {"Accept": "application/json", "User-Agent": "coord-python"}
_IDLE_MAX = 60.0  # members close a connection after 120 s
_DIAL_SILENCE, _GREETING_SILENCE = 20.0, 5.0  # a crowd waits longer for handshakes than on open connections
_FIRST_ADDRESS_SILENCE = 2.0  # when all addresses of a name are asked, one of which has just responded
_PAUSE_MIN, _PAUSE_MAX = 0.02, 1.0  # after a failed dial, doubling
_REFUSED_PAUSE_MIN, _REFUSED_PAUSE_MAX = 0.25, 5.0  # a quarter of the time for which the certificate has been refused
_BALANCER_DIALS_MAX = 3
_TRUST_LASTS = 2.0  # for new connections to a balancer, which then need no greeting
_SCARCITY_LASTS = 2.0  # after a new connection was refused, for a quota or the limit of open files


class Use(enum.IntEnum):
    """In the order in which they get a scarce connection."""

    LOGIN = enum.auto()  # like a renewal, but without a greeting, which may need the login
    RENEWAL = enum.auto()  # may take the reserved connection and the spare files
    RIVAL = enum.auto()  # like a renewal, but its session has one in flight
    CALL = enum.auto()  # may take the reserved connection if it is urgent, or if it can open no other
    POLL = enum.auto()  # the member holds the response back


class Pool:
    """What all endpoints share."""

    def __init__(self, settings: Settings, lag: Lag) -> None:
        self.credentials: dict[str, str] = {}  # headers
        self.cluster: str | None = None  # its id; never changes once set
        self.current: Endpoint | None = None  # gets the requests
        self.reserved = 0  # how many idle connections to each endpoint are left for renewals
        self.settings, self.network, self.lag = settings, Network(settings.tls, spread=settings.stay), lag
        self.endpoints: dict[str, Endpoint] = {}
        self.members_version = 0  # the highest in a response
        self.members_changed = asyncio.Event()
        self.refused_since: float | None = None  # members have refused the certificate, and served no request

    def endpoint(self, address: str) -> "Endpoint":
        return self.endpoints.get(address) or self.endpoints.setdefault(address, Endpoint(self, address))

    def headers(self) -> dict[str, str]:
        cluster = {"Coord-Cluster": self.cluster} if self.cluster else {}
        return {**_HEADERS, **cluster, **self.credentials}

    def note_members(self, version: int) -> None:
        if version > self.members_version:
            if self.members_version:
                self.members_changed.set()
            self.members_version = version

    def judge_certificate(self, refused: Connection, error: Error) -> None:
        """Raises a transient error if the files have another one by now. Otherwise a new handshake would not help."""
        if refused.tls is not (tls := self.network.tls()):
            refused.close()
            for endpoint in self.endpoints.values():
                endpoint.close_outdated(tls)
            raise Error("unreachable", f"{refused.address} has refused an earlier certificate") from None
        self.refused_since = self.refused_since or now()
        error.retry_after = min(max(_REFUSED_PAUSE_MIN, (now() - self.refused_since) / 4), _REFUSED_PAUSE_MAX)

    def reserve_for_renewals(self) -> None:
        self.reserved = 1
        self.network.keep_spares()

    def close_idle(self, seconds: float = _IDLE_MAX) -> None:
        for endpoint in self.endpoints.values():
            endpoint.close_idle(now() - seconds)

    def close(self) -> None:
        self.close_idle(0)
        self.network.close()


class Endpoint:
    """One address, and the connections to it."""

    def __init__(self, pool: Pool, address: str) -> None:
        self.address = address
        self.view: Json = {}  # the response to the latest greeting
        self.draining = False
        # It is not the address of one member. Until a greeting shows that, a longer list counts as one of members.
        self.may_be_balancer = address in pool.settings.endpoints and len(pool.settings.endpoints) <= 2
        self.members: set[str] = set()  # the ids that have responded there
        self._pool = pool
        credentials = pool.settings.credentials
        # What a member must answer first, until it has.
        self._anonymous = _ANONYMOUS if not pool.settings.tls and (credentials.password or credentials.token) else None
        self._idle: list[Connection] = []  # the next to be used is last
        self._busy: dict[Connection, Use] = {}
        self._waiting: dict[asyncio.Event, Use] = {}  # for a connection; the oldest is first
        self._dials: dict[asyncio.Task[None], float] = {}  # with their starts; the oldest is first
        self._stall = STALL  # before a further dial to a balancer
        self._pause = self._paused_until = 0.0
        self._failure: Error | None = None  # of the latest dial that failed
        self._next_warning_at = 0.0
        self._closes = False  # a proxy closed the connection after the latest greeting
        self._failed_at = self._responded_at = self._trusted_until = self._scarce_until = 0.0

    def is_connected(self) -> bool:
        """Whether it has a verified connection, as far as it keeps any."""
        if self._closes:
            return self._pool.cluster in (None, self.view["cluster"])
        return any(map(self._is_verified, [*self._idle, *self._busy]))

    def is_ready(self) -> bool:
        """Whether it has an idle connection, and owes no response."""
        return any(map(self._is_verified, self._idle)) and all(use is Use.POLL for use in self._busy.values())

    def is_dialing(self) -> bool:
        return bool(self._dials)

    def is_scarce(self) -> bool:
        return now() < self._scarce_until

    def is_stalled(self) -> bool:
        """Whether a new connection will probably not be ready soon."""
        return self._paused_until > now() + STALL / 2 or self._has_dialed_for(STALL)

    def is_to_blame(self, error: Error) -> bool:
        """For the failure of a dial or greeting. A limit on connections does not concern those that are open."""
        return error.code != "unauthenticated" and (error.code != "overloaded" or not self.is_connected())

    def silence(self) -> Error:
        return Error("unreachable", f"{self.address} did not respond")

    async def greet(self, use: Use) -> None:
        """Refreshes the view, over an idle connection if there is one. Afterwards the endpoint is connected."""
        earlier, started_at = self.view, now()
        while self.view is earlier or not self.is_connected():
            if connection := self._take_idle():
                was_idle = connection.used_at < started_at
                try:
                    await self.verify(connection, _GREETING_SILENCE + self._pool.lag.of_request)
                except Error as error:  # after a reboot, each old connection breaks at its first use
                    if error.code != "connectionLost" or connection.is_open() or not was_idle:
                        raise
            else:
                await asyncio.wait([dial := self._dial(use) or next(reversed(self._dials))])
                if dial.cancelled():
                    raise self.silence()
                dial.result()

    async def verify(self, connection: Connection, silence: float) -> None:
        """Sends the greeting."""
        credentials = self._pool.credentials
        try:
            response = await self.send(connection, _MEMBERS, {}, silence, Use.CALL)
        except Error as error:
            if error.code == "unauthenticated" and credentials is not self._pool.credentials:
                raise Error("unreachable", f"{self.address} has refused an earlier login") from None
            raise
        try:
            connection.cluster = self._check(view := response.json)
        except Error:
            self.close_idle(now())
            self._closes, self._trusted_until = False, 0.0
            raise
        owners = [member["id"] for member in view["members"] if member["endpoint"] == self.address]
        self.view, self.may_be_balancer = view, owners != [view["member"]]
        self.members = {view["member"], *(self.members if self.may_be_balancer else ())}
        self.draining |= bool(view.get("draining"))
        self._closes = not connection.is_open() and not response.draining
        if self._closes and self._pool.cluster:
            self._trusted_until = now() + _TRUST_LASTS

    async def find_clusters(self) -> set[str]:
        """The ids of the clusters at the addresses of its name. Silent and unjoined addresses do not count."""
        async def ask(target: Target) -> str:
            with contextlib.closing(Connection(self.address, self._pool.network, target)) as connection:
                try:
                    await connection.open(_DIAL_SILENCE, urgent=False)
                    await connection.send(_ANONYMOUS, _HEADERS, _DIAL_SILENCE)
                except Error as error:
                    return error._cluster
            return ""
        found, targets = set[str](), await self._pool.network.resolve(self.address)
        asking = {spawn(ask(target)) for target in targets if len(targets) > 1}
        try:
            while asking:  # an address is silent if it lags far behind the others
                patience = STALL + self._pool.lag.of_dial if found else _FIRST_ADDRESS_SILENCE
                patience = min(patience, self._pool.settings.timeout / 2)
                done, asking = await asyncio.wait(asking, timeout=patience, return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    break
                found.update(filter(None, (task.result() for task in done)))
        finally:
            for task in asking:
                task.cancel()
        return {self.view["cluster"], *found} - {"0"}

    async def take(self, silence: float, use: Use, *, urgent: bool = False) -> Connection:
        """A connection for one call of send(). A renewal also takes one to an endpoint that responds meanwhile."""
        sources = list(self._pool.endpoints.values()) if use is Use.RENEWAL else [self]
        woken, dial, started_at = None, None, now()
        try:
            while True:
                scarce = self.is_scarce()
                takes_any = use < Use.CALL or (use is Use.CALL and (scarce or urgent)) or self._closes
                leave = 0 if takes_any else self._pool.reserved + spares_in_use()
                for each in sources:
                    if (each is self or each._responded_at > started_at) and (connection := each._take_idle(leave)):
                        return connection
                if use is Use.LOGIN and (connection := self._take_unverified()):
                    return connection
                if dial and dial.done() and not dial.cancelled():
                    dial.result()
                if self._failure and self._failed_at > started_at and self._failure.code in PATH_FAILURES:
                    raise self._failure
                silent = now() > started_at + silence and self._has_dialed_for(silence)
                if silent or (use > Use.RENEWAL and self is not self._pool.current):
                    raise Error("unreachable", f"{self.address} did not accept a connection in time")
                if use < Use.CALL or not scarce:
                    dial = self._dial(use, again=dial in self._dials) or dial
                woken = woken or asyncio.Event()
                woken.clear()
                for each in sources:
                    each._waiting[woken] = use
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(STALL, silence)):
                        await woken.wait()
        finally:
            if woken:
                for each in sources:
                    del each._waiting[woken]

    async def send(self, connection: Connection, request: Request, headers: Mapping[str, str], silence: float,
                   use: Use) -> Response:
        pool, sent_at, failed_before = self._pool, now(), connection.failed
        cluster, headers = pool.cluster, {**pool.headers(), **headers}
        self._busy[connection], connection.failed = use, False
        try:
            response = await connection.send(request, headers, silence)
            self.draining, pool.refused_since = response.draining, None
            if cluster:
                pool.note_members(response.members)
            if cluster and (self._closes or len(self.members) > 1):
                self._trusted_until = now() + _TRUST_LASTS
            return response
        except Error as error:
            connection.failed = error.code in PATH_FAILURES
            self._warn_of_page(request, error)
            # A balancer may have tied the connection to a member that is cut off.
            if error.code == "wrongCluster" or (connection.failed and failed_before and self.may_be_balancer):
                connection.close()
            if error.code == "overloaded" and not connection.is_open():
                self._scarce_until = now() + _SCARCITY_LASTS
            was_stale = error.code == "connectionLost" and 0 < connection.received_at < sent_at and use is not Use.POLL
            if (was_stale or connection.timed_out) and self._responded_at < sent_at:
                self.close_idle(sent_at)  # the endpoint is silent or has rebooted, and each would cost a retry
                if connection.timed_out:
                    self.end_silent_polls(sent_at)
            if error.code == "unauthenticated" and pool.settings.by_certificate:
                pool.judge_certificate(connection, error)
            raise
        finally:
            del self._busy[connection]
            self._responded_at = max(self._responded_at, connection.received_at)
            self._put_back(connection)

    def close_idle(self, used_before: float) -> None:
        for connection in self._idle:
            if connection.used_at <= used_before:
                connection.close()

    def close_outdated(self, tls: ssl.SSLContext | None) -> None:
        for connection in self._idle:
            if connection.tls is not tls:
                connection.close()

    def end_silent_polls(self, since: float) -> None:
        """If nothing has arrived since a request was sent. Their callers repeat them elsewhere."""
        for connection, use in self._busy.items():
            if use is Use.POLL and max(connection.used_at, self._responded_at) < since:
                connection.close()

    def _warn_of_page(self, request: Request, error: Error) -> None:
        if error._is_page and now() >= self._next_warning_at:  # a wait without a limit would never show the cause
            self._next_warning_at = now() + _WARNING_INTERVAL
            log.warning("%s %s has failed: %s", request.method, request.path, error.message)

    def _has_dialed_for(self, seconds: float) -> bool:
        return any(now() > start + seconds + self._pool.lag.of_dial for start in self._dials.values())

    def _dial(self, use: Use, *, again: bool = False) -> asyncio.Task[None] | None:
        """Starts to add an idle connection, unless that is under way."""
        if not self._dials:
            self._stall = STALL * len(self._pool.settings.endpoints)  # with others to try, there is less hurry
        elif again or not self._closes or now() >= self._trusted_until:  # else each request needs its own
            if not self.may_be_balancer or now() < max(self._dials.values()) + self._stall + self._pool.lag.of_dial:
                return None
            self._stall *= 1.5
            if len(self._dials) >= _BALANCER_DIALS_MAX:  # the older ones stay, in case the members are only slow
                next(reversed(self._dials)).cancel()
        task = spawn(self._add_connection(use))
        self._dials[task] = max(now(), self._paused_until)
        task.add_done_callback(self._end_dial)
        return task

    def _end_dial(self, task: asyncio.Task[None]) -> None:
        started_at = self._dials.pop(task)
        if not task.cancelled() and isinstance(failure := task.exception(), Error):
            self._failure, self._failed_at = failure, now()
            if failure.code == "overloaded":
                self._scarce_until = now() + _SCARCITY_LASTS
            if failure.code != "unauthenticated":  # that connection is kept for the login
                self._pause = min(max(2 * self._pause, _PAUSE_MIN), _PAUSE_MAX)
                self._paused_until = now() + self._pause * random.uniform(0.5, 1)
            for woken in self._waiting:
                woken.set()
        elif not task.cancelled():
            self._pause = self._paused_until = 0.0
            for overtaken in [each for each, start in self._dials.items() if start + STALL <= started_at]:
                overtaken.cancel()
        self._wake()  # the next may dial

    async def _add_connection(self, use: Use) -> None:
        async def connect() -> Connection:
            return await Connection(self.address, self._pool.network).open(_DIAL_SILENCE, urgent=use < Use.CALL)
        if now() < self._paused_until:
            await asyncio.sleep(self._paused_until - now())
        connection = self._take_unverified() or await connect()
        if self._anonymous:
            await self._ask_anonymously(connection, self._anonymous)
            connection = connection if connection.is_open() else await connect()
        if use is not Use.LOGIN:
            if now() >= self._trusted_until:
                await self.verify(connection, _DIAL_SILENCE)
                if connection.is_open():
                    return
                connection = await connect()
            connection.cluster = self.view["cluster"]
        self._put_back(connection)

    async def _ask_anonymously(self, connection: Connection, request: Request) -> None:
        """Fails unless a member of this cluster answers. Not through send(), which adds the token."""
        try:
            await connection.send(request, _HEADERS, _DIAL_SILENCE)
        except Error as error:
            if not error._cluster:
                connection.close()
                if request is _MEMBERS:
                    self._warn_of_page(request, error)
                elif self._anonymous and error._is_page:
                    self._anonymous = _MEMBERS  # a proxy may pass on only the routes that clients use
                raise
            if self._pool.cluster not in (None, error._cluster):
                connection.close()
                self._check({"cluster": error._cluster})
        self._anonymous = None

    def _check(self, view: Json) -> str:
        if "cluster" not in view:
            raise Error("unsupported", f"{self.address} is not a member of Coord")
        if view["cluster"] == "0":
            raise Error("noQuorum", f"{self.address} has not joined a cluster yet")
        if (ours := self._pool.cluster) not in (None, view["cluster"]):
            raise Error("wrongCluster", f"{self.address} belongs to the cluster {view['cluster']}, not to {ours}")
        return str(view["cluster"])

    def _is_verified(self, connection: Connection) -> bool:
        return connection.is_open() and bool(connection.cluster) and self._pool.cluster in (None, connection.cluster)

    def _put_back(self, connection: Connection) -> None:
        self._idle = [each for each in self._idle if each.is_open()]
        if connection.is_open() and connection.pooled:
            self._idle.insert(0 if connection.failed else len(self._idle), connection)
            self._wake()

    def _take_idle(self, leave: int = 0) -> Connection | None:
        return self._take_last([each for each in self._idle if self._is_verified(each)][leave:])

    def _take_unverified(self) -> Connection | None:
        return self._take_last([each for each in self._idle if each.is_open() and not each.cluster])

    def _take_last(self, connections: list[Connection]) -> Connection | None:
        if connections:
            self._idle.remove(connections[-1])
        return connections[-1] if connections else None

    def _wake(self) -> None:
        if self._waiting and (waiting := [woken for woken in self._waiting if not woken.is_set()]):
            min(waiting, key=self._waiting.__getitem__).set()
