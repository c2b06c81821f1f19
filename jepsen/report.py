"""What a run did and found: on the terminal, as JSON for the matrix, and as one HTML page."""

from __future__ import annotations

import json
from collections import Counter
from html import escape
from pathlib import Path

from judges.history import Finding, Operation
from trial import Result

WIDTH, ROW = 1300, 18
LEFT = 80  # left margin of a drawing, for the names of clients
WORDS = 560  # left margin of a drawing, for the descriptions of operations
SHOWN = 10  # findings with a drawing; the rest is listed
PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>{title}</title>
<style>
body {{ font: 14px/1.5 sans-serif; margin: 2em auto; max-width: {width}px; color: #222 }}
svg {{ display: block; margin: 1em 0; font: 11px monospace; white-space: pre }}
.bad {{ color: #b00020 }} .good {{ color: #00682f }}
.ok {{ fill: #7fb98f }} .notApplied {{ fill: #c9c9c9 }} .unknown, .applied {{ fill: #e8a33d }}
.fault {{ fill: #b0002022 }} .involved {{ stroke: #b00020; stroke-width: 2 }}
</style>
<h1>{title}</h1>
{body}
</html>
"""
LEGEND = ('<p>Green: done. Grey: not applied. Orange: outcome unknown, so it may take effect at any later time, '
          'or never. Red background: a fault is active.</p>')


def counts(result: Result) -> Counter[str]:
    numbers = Counter({"operations judged": len(result.history.operations)})
    for outcome, count in result.outcomes.items():
        numbers[f"with outcome {outcome}"] = count
    for fault in result.faults:
        numbers[f"x {fault.nemesis}"] += 1
    cuts = [fault.victims for fault in result.faults if fault.nemesis == "power"]
    numbers["power cuts of one member"] = sum(cuts)
    numbers["power cuts of all members at once"] = cuts.count(result.plan.nodes)
    return +numbers


def verdict(result: Result) -> str:
    if any(not finding.undecided for finding in result.findings):
        return "VIOLATION"
    return "UNDECIDED" if result.findings else "passed"


def report(result: Result, output: Path) -> None:
    plan = result.plan
    clients = "" if plan.client.protocol == "coord" else f" by {plan.client.protocol} clients"
    title = f"{plan.workload}{clients} with {', '.join(plan.nemeses)}: {verdict(result)}"
    numbers = counts(result)
    print(title)
    print("  " + ", ".join(f"{count} {name}" for name, count in numbers.items()))
    for finding in result.findings[:20]:
        print(f"  {'undecided' if finding.undecided else 'VIOLATION'}: {finding.text}")
    if len(result.findings) > 20:
        print(f"  and {len(result.findings) - 20} more")
    print(f"  seed {plan.seed}; {output / 'report.html'}", flush=True)
    (output / "result.json").write_text(json.dumps(
        {"verdict": verdict(result), "seed": plan.seed, "counts": numbers,
         "findings": [finding.text for finding in result.findings]}, indent=1))
    (output / "report.html").write_text(page(result, title), encoding="utf-8")


def page(result: Result, title: str) -> str:
    parts = [f"<p>{escape(', '.join(f'{count} {name}' for name, count in counts(result).items()))}. "
             f"Seed {result.plan.seed}.</p>"]
    if result.findings:
        parts += ["<h2>What is wrong</h2>", LEGEND]
        parts += [described(result, finding) for finding in result.findings[:SHOWN]]
        parts += [f"<p>{escape(finding.text)}</p>" for finding in result.findings[SHOWN:200]]
    else:
        parts.append("<p class=good>Every response is consistent with Coord's guarantees.</p>")
    parts += ["<h2>The whole run</h2>", LEGEND, overview(result), "<h2>Injected faults</h2><ul>"]
    parts += [f"<li>{fault.begin - result.begin:.1f} s to {fault.end - result.begin:.1f} s: {escape(fault.what)}</li>"
              for fault in result.faults]
    return PAGE.format(title=escape(title), width=WIDTH, body="\n".join([*parts, "</ul>"]))


def text(x: float, y: float, words: str, anchor: str = "start") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}">{escape(words)}</text>'


def bar(kind: str, x: float, y: float, width: float, height: float, hint: str = "") -> str:
    return (f'<rect class="{kind}" x="{x:.1f}" y="{y:.1f}" width="{max(width, 1.5):.1f}" height="{height:.1f}">'
            f'<title>{escape(hint)}</title></rect>')


def overview(result: Result) -> str:
    """For each client, how many operations began in each half second, by outcome, drawn over the faults."""
    clients = sorted({operation.client for operation in result.history.operations})
    scale = (WIDTH - LEFT) / max(1.0, result.end - result.begin)
    bins = Counter((operation.client, int((operation.start - result.begin) * 2), operation.outcome)
                   for operation in result.history.operations)
    highest = max(bins.values(), default=1)
    height = 45 * len(clients) + 20
    parts = faults(result, result.begin, LEFT, scale, height)
    for row, client in enumerate(clients):
        base = 45 * (row + 1)
        parts.append(text(0, base - 5, client))
        stacked: Counter[int] = Counter()
        for (name, slot, outcome), count in sorted(bins.items()):
            if name == client:
                size = 38 * count / highest
                parts.append(bar(outcome, LEFT + slot / 2 * scale, base - stacked[slot] - size, scale / 2, size,
                                 f"{count} {outcome}"))
                stacked[slot] += int(size)
    parts += [text(LEFT + second * scale, height - 4, f"{second} s")
              for second in range(0, int(result.end - result.begin), 10)]
    return drawing(height, parts)


def drawing(height: float, parts: list[str]) -> str:
    return f'<svg width="{WIDTH}" height="{height:.0f}">' + "".join(parts) + "</svg>"


def faults(result: Result, begin: float, margin: float, scale: float, height: float) -> list[str]:
    parts = []
    for fault in result.faults:
        left = margin + max(0.0, fault.begin - begin) * scale
        right = min(WIDTH, margin + (fault.end - begin) * scale)
        if right > left:
            parts.append(bar("fault", left, 0, right - left, height, fault.what))
    return parts


def described(result: Result, finding: Finding) -> str:
    """The finding, and a timeline of its operations among concurrent ones on the same keys."""
    words = f"<h3 class=bad>{escape(finding.text)}</h3>"
    if not finding.operations:
        return words
    begin = min(operation.start for operation in finding.operations)
    end = max(min(operation.answered, result.end) for operation in finding.operations)
    margin = max(0.02, (end - begin) * 0.1)
    begin, end = begin - margin, end + margin
    subjects = set().union(*(touched(operation) for operation in finding.operations))
    involved = {operation.id for operation in finding.operations}
    near = [operation for operation in result.history.operations
            if operation.id not in involved and operation.start < end and operation.answered > begin
            and touched(operation) & subjects]
    rows = sorted([*finding.operations, *near[:40]], key=lambda operation: operation.start)
    scale = (WIDTH - WORDS) / (end - begin)
    height = ROW * (len(rows) + 1)
    parts = faults(result, begin, WORDS, scale, height)
    for row, operation in enumerate(rows):
        left = WORDS + max(0.0, operation.start - begin) * scale
        right = WORDS + (min(operation.answered, end) - begin) * scale
        mark = " involved" if operation.id in involved else ""
        parts += [text(0, ROW * (row + 1) - 5, f"{operation.id:<14}{summary(operation)}"[:84]),
                  bar(operation.outcome + mark, left, ROW * row + 2, right - left, ROW - 4, str(operation.answer))]
    parts.append(text(WORDS, height - 4, f"{begin - result.begin:.3f} s"))
    parts.append(text(WIDTH, height - 4, f"{end - result.begin:.3f} s", "end"))
    return words + drawing(height, parts)


def touched(operation: Operation) -> set[str]:
    """The keys, locks and leases that an operation is about."""
    names = set(operation.call.get("put", ())) | set(operation.answer.get("records", ()))
    return names | {str(operation.call[field]) for field in ("key", "name", "lease", "prefix")
                    if field in operation.call}


def summary(operation: Operation) -> str:
    """A short form of the call and its response; the page shows the whole response as a tooltip."""
    call, answer = operation.call, operation.answer
    if operation.name == "write":
        words = ", ".join(f"if {key} is {value or 'absent'}" for key, value in call.get("expect", {}).items())
        words += " " + ", ".join(f"{key} := {value or 'absent'}" for key, value in call["put"].items())
    else:
        words = f"{operation.name} " + " ".join(str(value) for value in call.values())
    if not operation.ok:
        return f"{words} -> {operation.outcome}, {answer.get('error', 'no answer')}"
    values = ["absent" if record is None else record["value"] for record in answer.get("records", {}).values()]
    result = ", ".join(map(str, values[:3])) + (", ..." if len(values) > 3 else "")
    if answer.get("succeeded") is False:
        result = "compare failed"
    at = f" at {answer['revision']}" if "revision" in answer else ""
    token = f" token {answer['token']}" if "token" in answer else ""
    return f"{words} -> {result or 'done'}{token}{at}"
