"""The connections to the members.

No request may reach another cluster that has appeared at a known address. So each names its cluster, and because older
members ignore that, a new connection begins with a greeting, which asks for the member list.
"""

import contextlib
import enum
import math
from collections import defaultdict
from collections.abc import Mapping

from ._errors import PATH_FAILURES, Error
from ._http import Connection, Request, Response
from ._network import Network
from ._settings import Tls
from ._tasks import now
from ._values import Json

_MEMBERS = Request("GET", "members", {"progress": "false"})
_IDLE_MAX = 60.0  # members close a connection after 120 s
# For all new connections to the address, if its member checks the cluster or a proxy closes each connection.
_GREETING_LASTS = 2.0


class Use(enum.Enum):
    RENEWAL = enum.auto()  # may take the reserved connection and the spare files
    CALL = enum.auto()  # may take the reserved connection if it can open no other
    POLL = enum.auto()  # the member holds the response back


class Pool:
    def __init__(self, tls: Tls | None) -> None:
        self.credentials: dict[str, str] = {}  # headers
        self.cluster: str | None = None  # its id; never changes once set
        self.network = Network(tls)
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)  # the most recently used is last
        self._reserved = 0  # how many idle connections to each address are left for renewals
        self._polling: set[Connection] = set()
        self._greeted: dict[str, tuple[str, float]] = {}  # by address: the cluster and the time of such a greeting

    def reserve_for_renewals(self) -> None:
        self._reserved = 1
        self.network.keep_spares()

    async def greet(self, address: str, silence: float) -> Json:
        """The member list, as the member at the address sees it."""
        connection = self._take_idle(address) or await Connection(address).open(self.network, silence, urgent=True)
        view = await self._greet(connection, silence)
        self._put_back(connection)
        return view

    async def take(self, address: str, silence: float, use: Use) -> Connection:
        """A connection to a member of the cluster, for one call of send()."""
        try:
            return (self._take_idle(address, leave=0 if use is Use.RENEWAL else self._reserved)
                    or await self._open(address, silence, urgent=use is Use.RENEWAL))
        except Error as error:
            if error.code == "overloaded" and use is not Use.POLL and (connection := self._take_idle(address)):
                return connection
            raise

    async def send(self, connection: Connection, request: Request, headers: Mapping[str, str], silence: float,
                   use: Use) -> Response:
        if use is Use.POLL:
            self._polling.add(connection)
        try:
            return await self._send(connection, request, headers, silence)
        finally:
            self._polling.discard(connection)
            self._put_back(connection)

    async def send_anonymously(self, address: str, request: Request, silence: float) -> Response:
        """For a login, without which there may be no greeting."""
        with contextlib.closing(await Connection(address).open(self.network, silence, urgent=True)) as connection:
            return await connection.send(request, self._headers(), silence)

    def concentrate_on(self, address: str) -> None:
        """Ends the polls at other addresses, which their callers then repeat, and closes what is no longer needed."""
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
        if response.checks_cluster or not (connection.is_open() or response.draining):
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
