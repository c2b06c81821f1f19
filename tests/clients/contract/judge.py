"""The verdict on a History, by the rules of client/docs/contract.md. It does not know which fault or scene made it."""

import itertools

from .history import HURRIED_WRITES, NEVER, RIVAL, TIMEOUT, Stubborn

GRACE_SECONDS_MAX = 10
# Limits, in TTLs.
HARMLESS = 0.25  # an interruption that costs no lock
NOTICE = 0.25  # for the signal after a break or a pause
RIVAL_AFTER = 0.125  # for a client to try another member
VALID_FOR = 5 / 6  # from a renewal to the deadline
HANDOVER = 0.6  # for a free lock to reach its waiter; includes a failover
LETTING_GO = 0.25  # the same from the end of broken work; far less than the TTL that the cluster would wait
FIRST_GRANT = 0.8  # for a new claim, which may need a connection, a login and a session first
OVERRUN = 0.2  # of a wait's limit, or of a cancellation


def judge(history):
    """Returns (name, text) for each violation."""
    findings = []
    for name in sorted({claim.name for claim in history.claims}):
        claims = [claim for claim in history.claims if claim.name == name]
        for half, rules in ("unsafe", (one_holder, fenced)), ("not live", (kept, saved, waits_end_rightly, passed_on)):
            findings += [(name, f"{half}: {text}") for rule in rules for text in rule(history, claims)]
    return findings


def break_notice(history):
    """The seconds in which a holder must learn of a break."""
    if not history.lagging_until:
        return NOTICE * history.ttl
    return (VALID_FOR + 0.05 if history.unreachable_until else NOTICE + RIVAL_AFTER) * history.ttl


def one_holder(history, claims):
    holders = sorted((claim for claim in claims if "granted" in claim), key=lambda claim: claim["granted"])
    for first, second in itertools.pairwise(holders):
        if int(first.details["granted"]) >= int(second.details["granted"]):
            yield "the token did not grow"
        if first["stopped"] > second["granted"]:
            yield "two holders worked at once"
        limit = min(second["granted"], first["broken"] + break_notice(history))
        if history.paused_until:  # a stopped process gets no signal, but must not count as holding when it continues
            limit = max(limit, history.paused_until + NOTICE * history.ttl)
        if limit < first["lost"] < NEVER or limit < first["stopped"] < first["lost"] and "broken" in first:
            yield "the loss was signalled too late"
        if "lost" in first and first.delay:
            start = min(first["stopped"], first["breaking"])
            # The delay does not run during an outage, whose end is noted a little late.
            if second["granted"] < start + first.delay or second["granted"] < history.outage_until + first.delay / 2:
                yield "the delay was skipped after a loss"


def fenced(history, claims):
    for claim in claims:
        if claim.details.get("lost") == "held":
            yield "the lock counted as held after its loss"
        if claim["stopped"] < NEVER and "lost" not in claim and "end" not in claim and claim.client != RIVAL:
            yield "the work stopped without a signal of the loss"
        if "lost" in claim and claim.details.get("ended", "").partition(" ")[0] in ("", "cancelled"):
            yield "the release did not report the loss"
        # In Go the guard comes with a context, which the loss also cancels.
        errors = ("staleToken notApplied", *["cancelled"] * (isinstance(claim, Stubborn) and claim.client == "go"))
        refused = claim.details.get("wrote", "").startswith(errors) and "stored" not in claim
        if "write" in claim and not refused:
            yield "a write with a stale guard was not refused as such"


def kept(history, claims):
    excused = history.unreachable_until - history.began > HARMLESS * history.ttl
    for claim in claims:
        if claim["lost"] < claim["breaking"]:
            interrupted = excused and claim["granted"] < history.unreachable_until
            if not interrupted or claim["lost"] < history.began + HARMLESS * history.ttl:
                yield "the lock was lost needlessly"


def saved(_, claims):
    for claim in claims:
        if isinstance(claim, Stubborn) and claim.code == "hurries" and claim.saves != [""] * HURRIED_WRITES:
            errors = "; ".join(sorted(set(claim.saves) - {""}))
            yield f"of the writes in flight at the release, {claim.saves.count('')} succeeded: {errors}"


def waits_end_rightly(history, claims):
    for claim in claims:
        if "granted" in claim:
            if "stopped" in claim and "ended" not in claim:
                yield "the release did not return"
            continue
        # The client starts to count its limit between these two events.
        earliest, due = wanted_until(claim), wanted_until(claim, "queued" if "queued" in claim else "asked")
        if "queued" in claim and claim["ended"] < earliest - 0.01:  # clients round to milliseconds
            yield "a waiter gave up"
        if "closed" in claim and "end" in claim:  # an interrupted coordctl must withdraw its claim before it exits
            due += TIMEOUT * history.ttl
        if claim["ended"] > max(due, history.paused_until) + OVERRUN * history.ttl:
            yield "a wait outlasted its limit or its cancellation"


def passed_on(history, claims):
    """A call may fail before it is queued. The application then repeats it, and the time counts from the first."""
    for index, claim in enumerate(claims):
        repeated = any(later.client == claim.client != RIVAL for later in claims[index + 1:])
        if repeated or ("granted" not in claim and wanted_until(claim) < NEVER):
            continue
        ready = max(history.began, history.outage_until if claim.client == RIVAL else history.unreachable_until)
        if "queued" in claim:
            due = max(ready, claim["asked"]) + HANDOVER * history.ttl
        else:
            asked = next(each["asked"] for each in claims if each.client == claim.client)
            due = max(ready, asked, history.unstartable_until if "closed" in claim else 0) + FIRST_GRANT * history.ttl
        for earlier in claims[:index]:
            if earlier.client != claim.client or "granted" in earlier or left_to_expire(history, earlier):
                due = max(due, successor_due(history, earlier))
        if "granted" not in claim:
            yield f"{claim.client} never got the lock"
        elif claim["granted"] > due:
            yield f"{claim.client} got the lock {claim['granted'] - due:.1f} s too late"


def wanted_until(claim, start="asked"):
    return min(claim["end"], claim[start] + (claim.wait or NEVER))


def given_up_at(claim):
    return claim["stopped"] if "granted" in claim else min(wanted_until(claim, "queued"), claim["ended"])


def left_to_expire(history, claim):
    unreleased = "closed" in claim and (claim.client == RIVAL or given_up_at(claim) < history.unreachable_until)
    return unreleased or "lost" in claim


def successor_due(history, claim):
    if "broken" in claim:
        if history.unreachable_until:  # its client could not learn of the break, and left the session to expire
            return claim["broken"] + claim.ttl + claim.delay + HANDOVER * history.ttl
        ended = max(claim["stopped"], claim.times.get("lost", 0), claim["broken"] + claim.delay)
        return ended + (HANDOVER if history.lagging_until else LETTING_GO) * history.ttl
    if left_to_expire(history, claim):
        # Neither a failover nor an outage counts against the TTL, and both can start the grace period.
        start = max(given_up_at(claim), history.began + HARMLESS * history.ttl, history.outage_until)
        return start + claim.ttl + min(claim.ttl, GRACE_SECONDS_MAX) + claim.delay
    reachable = history.outage_until if claim.client == RIVAL else history.unreachable_until
    return max(given_up_at(claim), reachable) + HANDOVER * history.ttl
