"""The client of the Coord coordination service: locks, elections, jobs, groups, leases, keys and watches.

    with coord.Client("db1:4701,db2:4701,db3:4701") as client, client.lock("reports", ttl=10) as lock:
        while lock.held:
            client.put("report/latest", build())

AsyncClient has the same methods for asyncio. Durations are in seconds.
"""

from . import txn
from ._async_client import AsyncAcquirer, AsyncClient, AsyncLease, AsyncLock, AsyncWatch
from ._client import Acquirer, Client, Lease, Lock, Watch
from ._errors import Error, LockBusy, LockLost
from ._groups import AsyncGroup, Group, Owner, Peer, shard_of
from ._jobs import AsyncRun, JobInfo, Run, RunInfo
from ._scopes import UNGUARDED
from ._values import Claimant, Claims, Event, Item, Leader, Page, Result
from ._views import AsyncView, Snapshot, Update, View
from ._workers import AsyncLeadership, AsyncShard, AsyncWorker, Leadership, Shard, Worker

__all__ = ["Acquirer", "AsyncAcquirer", "AsyncClient", "AsyncGroup", "AsyncLeadership", "AsyncLease", "AsyncLock",
           "AsyncRun", "AsyncShard", "AsyncView", "AsyncWatch", "AsyncWorker", "Claimant", "Claims", "Client", "Error",
           "Event", "Group", "Item", "JobInfo", "Leader", "Leadership", "Lease", "Lock", "LockBusy", "LockLost",
           "Owner", "Page", "Peer", "Result", "Run", "RunInfo", "Shard", "Snapshot", "UNGUARDED", "Update", "View",
           "Watch", "Worker", "shard_of", "txn"]
