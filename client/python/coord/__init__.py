"""The client of the Coord coordination service: locks, elections, leases, keys, transactions and watches.

    with coord.Client("db1:4701,db2:4701,db3:4701") as client, client.lock("reports", ttl=10) as lock:
        while lock.held:
            client.put("report/latest", build(), guard=lock)

AsyncClient has the same methods for asyncio. Durations are in seconds.
"""

from . import txn
from ._async_client import AsyncAcquirer, AsyncClient, AsyncLease, AsyncLock, AsyncWatch
from ._client import Acquirer, Client, Lease, Lock, Watch
from ._errors import Error, LockBusy, LockLost
from ._values import Event, Item, Leader, Page, Result

__all__ = ["Acquirer", "AsyncAcquirer", "AsyncClient", "AsyncLease", "AsyncLock", "AsyncWatch", "Client", "Error",
           "Event", "Item", "Leader", "Lease", "Lock", "LockBusy", "LockLost", "Page", "Result", "Watch", "txn"]
