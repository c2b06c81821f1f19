"""The connections to the members.

No request may reach another cluster that has appeared at a known address. So each names its cluster, and because older
members ignore that, a new connection begins with a greeting, which asks for the member list.

A request without a connection takes the first that becomes free or is opened. Only a few are opened at once, and they
outlive their requests: otherwise the TLS handshakes of retries would keep a slow member slow.
"""

import asyncio
import contextlib
import enum
import math
from collections import defaultdict
from collections.abc import Mapping

from ._errors import PATH_FAILURES, Error
from ._gil import Lag
from ._http import Connection, Request, Response
from ._network import Network, spares_in_use
from ._settings import Tls
from ._tasks import now, spawn
from ._values import Json

_MEMBERS = Request("GET", "members", {"progress": "false"})
_IDLE_MAX = 60.0  # members close a connection after 120 s
# For all new connections to the address, if its member checks the cluster or a proxy closes each connection.
_GREETING_LASTS = 2.0
_DIALS_MAX = 4  # at once, for each address and Use
_DIAL_COUNTS = 0.5  # for this long, because it may have reached a hung member behind a balancer
_DIAL_SILENCE_MIN = 5.0
_SCARCITY_LASTS = 2.0  # after a new connection was refused, for a quota or the limit of open files


class Use(enum.IntEnum):
    """In the order in which they get a scarce connection."""

    RENEWAL = enum.auto()  # may take the reserved connection and the spare files
    CALL = enum.auto()  # may take the reserved connection for a retry, or if it can open no other
    POLL = enum.auto()  # the member holds the response back


class Pool:
    def __init__(self, tls: Tls | None, lag: Lag) -> None:
        self.credentials: dict[str, str] = {}  # headers
        self.cluster: str | None = None  # its id; never changes once set
        self.network = Network(tls)
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)  # the most recently used is last
        self._reserved = 0  # how many idle connections to each address are left for renewals
        self._polling: set[Connection] = set()
        self._scarce_until: defaultdict[str, float] = defaultdict(float)
        self._waiting: dict[asyncio.Event, tuple[Use, str]] = {}  # for a connection to an address; the oldest is first
        self._dials: defaultdict[tuple[Use, str], dict[asyncio.Task[None], float]] = defaultdict(dict)  # since when
        self._closes: dict[str, bool] = {}  # whether the address closed the connection after its latest greeting
        self._members: defaultdict[str, set[str]] = defaultdict(set)  # the ids that have responded at each address
        self._chosen = ""
        self._lag = lag
        self._greeted: dict[str, tuple[str, float]] = {}  # by address: the cluster and the time of such a greeting

    def reserve_for_renewals(self) -> None:
        self._reserved = 1
        self.network.keep_spares()

    def is_balancer(self, address: str) -> bool:
        return len(self._members[address]) > 1

    async def greet(self, address: str, silence: float) -> Json:
        """The member list, as the member at the address sees it."""
        connection = self._take_idle(address) or await Connection(address).open(self.network, silence, urgent=True)
        view = await self._greet(connection, silence)
        self._put_back(connection)
        return view

    async def take(self, address: str, silence: float, use: Use, *, retry: bool) -> Connection:
        """A connection to a member of the cluster, for one call of send()."""
        woken, dial, until = asyncio.Event(), None, math.inf
        self._waiting[woken] = use, address
        try:
            while True:
                scarce = now() < self._scarce_until[address]
                takes_any = use is Use.RENEWAL or (use is Use.CALL and (scarce or retry)) or self._closes.get(address)
                if connection := self._take_idle(address, 0 if takes_any else self._reserved + spares_in_use()):
                    return connection
                if dial and dial.done():
                    dial.result()
                    dial, until = None, math.inf  # another request has taken its connection
                if now() >= until or address != self._chosen:
                    raise Error("unreachable", f"{address} did not accept a connection in time")
                if not dial and (use is Use.RENEWAL or not scarce) and (dial := self._dial(address, silence, use)):
                    dial.add_done_callback(lambda _: woken.set())
                    until = now() + silence
                woken.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(min(_DIAL_COUNTS, until - now())):
                        await woken.wait()
        finally:
            del self._waiting[woken]

    async def send(self, connection: Connection, request: Request, headers: Mapping[str, str], silence: float,
                   use: Use) -> Response:
        if use is Use.POLL:
            self._polling.add(connection)
        try:
            return await self._send(connection, request, headers, silence)
        except Error as error:
            if not connection.is_open():
                self._note_refusal(connection.address, error)
            raise
        finally:
            self._polling.discard(connection)
            self._put_back(connection)

    async def send_anonymously(self, address: str, request: Request, silence: float) -> Response:
        """For a login, without which there may be no greeting."""
        with contextlib.closing(await Connection(address).open(self.network, silence, urgent=True)) as connection:
            return await connection.send(request, self._headers(), silence)

    def concentrate_on(self, address: str) -> None:
        """Ends the polls at other addresses, which their callers then repeat, and closes what is no longer needed."""
        self._chosen = address
        for connection in self._polling:
            if connection.address != address:
                connection.close()
        for each, idle in self._idle.items():
            self._drop_idle(each, now() - _IDLE_MAX)
            while each != address and len(idle) > 1:
                idle.pop(0).close()

    def close(self) -> None:
        for address in self._idle:
            self._drop_idle(address)
        self.network.close()

    def _note_refusal(self, address: str, error: Error) -> None:
        if error.code == "overloaded":
            self._scarce_until[address] = now() + _SCARCITY_LASTS

    def _dial(self, address: str, silence: float, use: Use) -> asyncio.Task[None] | None:
        """Starts to add an idle connection, unless enough are being opened."""
        async def add() -> None:
            try:
                self._put_back(await self._open(address, max(silence, _DIAL_SILENCE_MIN), urgent=use is Use.RENEWAL))
            except Error as error:
                self._note_refusal(address, error)
                raise
            finally:
                del dials[task]
                self._wake(address)  # the next may dial
        dials = self._dials[use, address]
        recent = sum(now() < since + _DIAL_COUNTS + self._lag.of_request for since in dials.values())
        if recent >= (1 if self._lag.is_severe else _DIALS_MAX) and not self._closes.get(address):
            return None
        task = spawn(add())
        dials[task] = now()
        return task

    def _wake(self, address: str) -> None:
        if waiting := [woken for woken, (_, at) in self._waiting.items() if at == address and not woken.is_set()]:
            min(waiting, key=self._waiting.__getitem__).set()

    async def _open(self, address: str, silence: float, *, urgent: bool) -> Connection:
        connection = await Connection(address).open(self.network, silence, urgent=urgent)
        cluster, greeted_at = self._greeted.get(address, ("", 0.0))
        if cluster != self.cluster or now() > greeted_at + _GREETING_LASTS:
            await self._greet(connection, silence)
            if not connection.is_open():
                connection = await Connection(address).open(self.network, silence, urgent=urgent)
        connection.cluster = self.cluster
        return connection

    async def _greet(self, connection: Connection, silence: float) -> Json:
        address = connection.address
        try:
            response = await self._send(connection, _MEMBERS, {}, silence)
        except Error:
            self._put_back(connection)
            raise
        try:
            connection.cluster = self._check(response.json, address)
        except Error:
            connection.close()
            self._drop_idle(address)
            self._greeted.pop(address, None)
            raise
        self._members[address].add(response.json["member"])
        self._closes[address] = not connection.is_open() and not response.draining
        if response.checks_cluster or self._closes[address]:
            self._greeted[address] = connection.cluster, now()
        return response.json

    def _check(self, view: Json, address: str) -> str:
        if "cluster" not in view:
            raise Error("unsupported", f"{address} is not a member of Coord")
        if view["cluster"] == "0":
            raise Error("noQuorum", f"{address} has not joined a cluster yet")
        if self.cluster not in (None, view["cluster"]):
            raise Error("wrongCluster", f"{address} belongs to the cluster {view['cluster']}, not to {self.cluster}")
        return str(view["cluster"])

    async def _send(self, connection: Connection, request: Request, headers: Mapping[str, str],
                    silence: float) -> Response:
        sent_at = now()
        try:
            return await connection.send(request, self._headers() | self.credentials | dict(headers), silence)
        except Error as error:
            if error.code in PATH_FAILURES:
                connection.close()  # behind a balancer, a new one may reach another member
                self._drop_idle(connection.address, sent_at)  # they are probably no better, and each costs a timeout
            raise

    def _headers(self) -> dict[str, str]:
        cluster = {"Coord-Cluster": self.cluster} if self.cluster else {}
        return {"Accept": "application/json", "User-Agent": "coord-python", **cluster}

    def _put_back(self, connection: Connection) -> None:
        if connection.is_open() and connection.cluster:
            self._idle[connection.address].append(connection)
            self._wake(connection.address)
        else:
            connection.close()

    def _take_idle(self, address: str, leave: int = 0) -> Connection | None:
        idle = self._idle[address]
        while idle and not idle[0].is_open():
            del idle[0]
        while len(idle) > leave:
            if (connection := idle.pop()).is_open() and self.cluster in (None, connection.cluster):
                return connection
            connection.close()
        return None

    def _drop_idle(self, address: str, used_before: float = math.inf) -> None:
        idle = self._idle[address]
        while idle and idle[0].used_at < used_before:
            idle.pop(0).close()
