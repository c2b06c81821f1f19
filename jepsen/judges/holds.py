"""Judges locks and elections: one holder at a time, growing tokens, no write with a stale token."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence

from judges.history import Break, Finding, History, Operation, check_order

# Seconds after a hold last counted as held within which neither an expiry nor the end of a break's wait can pass it on.
# That is a sixth of the clients' TTL of 3 s, less what a fast clock takes.
MARGIN = 0.3


def judge(history: History) -> list[Finding]:
    by_name: dict[str, list[Operation]] = defaultdict(list)
    for operation in history.named("lock", "release", "leader", "observe"):
        by_name[operation.call["name"]].append(operation)
    for operation in history.named("write"):  # the resource that a lock guards is a key of its name
        for key in operation.call["put"]:
            by_name[key].append(operation)
    return [finding for name, operations in sorted(by_name.items())
            for finding in Holds(name, operations, history.breaks).judge()]


class Holds:
    """Everything that was done with one lock, or in one election."""

    def __init__(self, name: str, operations: list[Operation], breaks: Sequence[Break] = ()) -> None:
        self.name = name
        self.breaks = breaks
        self.findings: list[Finding] = []
        self.attempts = [operation for operation in operations if operation.name == "lock"]
        self.leaders = [operation for operation in operations if operation.name == "leader" and operation.ok]
        self.observers = [operation for operation in operations if operation.name == "observe"]
        self.writes = [operation for operation in operations if operation.name == "write" and operation.ok]
        self.releases = {operation.call["token"]: operation for operation in operations
                         if operation.name == "release"}
        self.unaware_winners: dict[int, Operation] = {}  # by token
        self.grants: dict[int, Operation] = {}  # by token
        for grant in self.attempts:
            if grant.ok:
                other = self.grants.setdefault(grant.answer["token"], grant)
                if other is not grant:
                    self.report(f"token {grant.answer['token']} was given to {other.id} and {grant.id}", other, grant)
        self.tokens = sorted(self.grants)

    def report(self, text: str, *operations: Operation) -> None:
        self.findings.append(Finding(f"{self.name}: {text}", list(operations)))

    def judge(self) -> list[Finding]:
        self.findings += check_order(
            [((token, 0), grant) for token, grant in self.grants.items()]
            + [((leader.answer["token"], 1), leader) for leader in self.leaders if leader.answer["token"] is not None],
            "token")
        self.judge_exclusion()
        self.judge_guards()
        self.judge_breaks()
        self.judge_lost_keys()
        for leader in self.leaders:
            if leader.answer["token"] is None:
                self.judge_vacancy(leader)
            else:
                self.judge_leader(leader)
        for observer in self.observers:
            self.judge_observer(observer)
        return self.findings

    def held_until(self, token: int) -> float:
        """The last time at which the holder believed that it held the lock."""
        release = self.releases.get(token)
        return float(release.call["held_until"]) / 1e9 if release is not None else 0.0

    def breaks_of(self, token: int) -> list[Break]:
        """Those that may have ended this hold."""
        return [each for each in self.breaks if each.hold in (None, (self.name, token))
                and self.grants[token].start < each.end]

    def worked_until(self, token: int) -> float:
        """A broken holder works on until it lets go, also after it has learned of the loss."""
        release = self.releases.get(token)
        if release is not None and any(each.begin < release.start for each in self.breaks_of(token)):
            return min(release.start, self.held_until(token) + MARGIN)
        return self.held_until(token)

    def judge_exclusion(self) -> None:
        previous: tuple[float, Operation] | None = None  # who held longest so far, and until when
        for token, grant in sorted(self.grants.items(), key=lambda entry: entry[1].answered):
            if previous is not None and grant.answered < previous[0]:
                self.report(f"{grant.id} got it with token {token}, and {previous[1].id} still held it "
                            f"{previous[0] - grant.answered:.3f} s later", previous[1], grant)
            if previous is None or self.worked_until(token) > previous[0]:
                previous = self.worked_until(token), grant

    def judge_guards(self) -> None:
        """No guarded write has a revision beyond the next grant's.

        Coord's token is the revision of its grant. etcd's is that of joining the queue, so its grant names a revision.
        """
        granted = sorted((grant.answer.get("revision", token), token) for token, grant in self.grants.items())
        revisions, tokens = [revision for revision, _ in granted], [token for _, token in granted]
        for write in self.writes:
            token, revision = write.call["guard"], write.answer["revision"]
            newest = bisect_right(revisions, revision)
            if newest > 0 and tokens[newest - 1] > token:
                self.report(f"{write.id} wrote with token {token} at revision {revision}, when token "
                            f"{tokens[newest - 1]} had been granted", write, self.grants[tokens[newest - 1]])
            release = self.releases.get(token)
            if release is not None and release.ok and release.answered < write.start:
                self.report(f"{write.id} wrote with token {token}, which had been released", release, write)

    def judge_breaks(self) -> None:
        """A break ends the token at once, although the next holder waits."""
        ended = {each.hold: each.end for each in reversed(self.breaks)}
        for write in self.writes:
            if ended.get((self.name, write.call["guard"]), write.start) < write.start:
                self.report(f"{write.id} wrote with token {write.call['guard']}, which had been broken", write)

    def judge_lost_keys(self) -> None:
        """An etcd client renews its lease and then reads its key in the queue, which only an expiry may delete."""
        for attempt in self.attempts:
            for update in attempt.observed:
                early = update["leased_until"] / 1e9 - update["at"]
                if early > 0:
                    self.report(f"{attempt.id} found its key gone {early:.3f} s before its lease could expire", attempt)

    def judge_leader(self, leader: Operation) -> None:
        """The reported leader campaigned with that value, and had not resigned before the query."""
        token = leader.answer["token"]
        self.judge_name(leader, token, leader.answer["value"], leader.answered)
        release = self.releases.get(token)
        if release is not None and release.ok and release.answered < leader.start:
            self.report(f"{leader.id} saw that token {token} leads, which had resigned", release, leader)

    def judge_name(self, operation: Operation, token: int, value: str, at: float) -> None:
        campaign = next((attempt for attempt in self.attempts if attempt.call.get("value") == value), None)
        if campaign is None or at < campaign.start or not self.may_have_won(campaign, token):
            self.report(f"{operation.id} saw that \"{value}\" leads with token {token}, which is wrong",
                        operation, *([campaign] if campaign is not None else []))
        older = bisect_right(self.tokens, token - 1)
        if older > 0 and at < self.held_until(previous := self.tokens[older - 1]):
            self.report(f"{operation.id} saw that token {token} leads, while {previous} was still held",
                        self.grants[previous], operation)

    def may_have_won(self, campaign: Operation, token: int) -> bool:
        """A waiter whose session ends queues again, so a campaign can win tokens before the one that it returns."""
        if token in self.grants:
            return self.grants[token] is campaign
        if not campaign.ok:
            return True  # it may be etcd's, whose token dates from joining the queue
        if token > campaign.answer["token"] or self.unaware_winners.setdefault(token, campaign) is not campaign:
            return False
        if any(write.call["guard"] < token <= write.answer["revision"] for write in self.writes):
            return False
        return all(earlier < token for earlier, grant in self.grants.items() if grant.answered < campaign.start)

    def judge_observer(self, observer: Operation) -> None:
        """An observer sees leaders in order, and never sees one again after its departure."""
        newest, gone = 0, False
        for update in observer.observed:
            if update["observed"] == "nobody":
                gone = True
                continue
            token = update["token"]
            self.judge_name(observer, token, update["value"], update["at"])
            if token < newest or (token == newest and gone):
                self.report(f"{observer.id} saw that token {token} leads, after {newest} "
                            + ("had gone" if gone else "did"), observer)
                return
            newest, gone = token, False
        if observer.answer.get("error"):
            self.report(f"{observer.id} ended: {observer.answer['message']}", observer)

    def judge_vacancy(self, leader: Operation) -> None:
        for token, grant in self.grants.items():
            if (grant.answered < leader.start and leader.answered < self.held_until(token)
                    and all(leader.answered < each.begin for each in self.breaks_of(token))):
                self.report(f"{leader.id} saw that nobody leads, while {grant.id} did", grant, leader)
