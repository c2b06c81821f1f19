"""Generates the blocks of the HTTP reference from the OpenAPI document."""

import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def described(item: Json) -> str:
    """Escapes what Markdown would take for markup, except in code."""
    return re.sub(r"(`.*?`)|[*<|\[]", lambda found: found[1] or f"&#{ord(found[0])};", item.get("description", ""))


def table(head: str, rows: Iterable[Iterable[str]]) -> str:
    lines = [" | ".join(row) for row in rows]
    return "\n".join(f"| {line} |" for line in (head, re.sub(r"\w+", "---", head), *lines)) if lines else ""


def choices(schema: Json) -> list[Json]:
    return [*schema.get("oneOf", []), *schema.get("anyOf", [])]


def type_of(schema: Json) -> str:
    if name := schema.get("$ref", "").rpartition("/")[2]:
        return f"[{name}](#{name})"
    if "items" in schema:
        return f"list of {type_of(schema['items'])}"
    if values := [schema["const"]] if "const" in schema else schema.get("enum"):
        return ", ".join(f"`{json.dumps(value)}`" for value in values)
    kinds = schema.get("type") or [type_of(each) for each in choices(schema)] or "any"
    return kinds if isinstance(kinds, str) else " or ".join(dict.fromkeys(kinds))


def fields(schema: Json, path: str = "") -> Iterator[tuple[str, str, str]]:
    """Includes those of nested objects that have no name of their own."""
    for name, field in schema.get("properties", {}).items():
        inner = f"{path}.{name}".lstrip(".")
        yield f"`{inner}`", type_of(field) + ", required" * (name in schema.get("required", [])), described(field)
        yield from fields(field, inner)
    forms = [rows for choice in choices(schema) if (rows := list(fields(choice, path)))]
    for number, rows in enumerate(forms, 1):
        if len(forms) > 1:
            yield f"**form {number}**", "", ""
        yield from rows
    if "items" in schema:
        yield from fields(schema["items"], f"{path}[]")


def message(title: str, item: Json) -> Iterator[str]:
    schemas = {media: content.get("schema", {}) for media, content in item.get("content", {}).items()}
    parts = [described(item).rstrip("."), *(f"{type_of(schema)} as `{media}`" for media, schema in schemas.items()),
             *(f"header `{name}`" for name in item.get("headers", {}))]
    yield f"**{title}:** " + "; ".join(filter(None, parts))
    yield table("field | type | meaning", (row for schema in schemas.values() for row in fields(schema)))


def http(root: Path) -> Iterator[str]:
    def resolved(item: Json) -> Any:
        return components[item["$ref"].split("/")[2]][item["$ref"].split("/")[3]] if "$ref" in item else item

    document = json.loads((root / "service/http/openapi.json").read_text())
    components = document["components"]
    yield from ("# HTTP reference", "[The HTTP manual](../client/docs/http.md) has the common tasks.",
                described(document["info"]), "## Routes")
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            yield f"### `{method.upper()} {path}` {{#{operation['operationId']}}}"
            yield f"{operation['summary']}. {described(operation)}"
            yield table("parameter | in | type | meaning", (
                (f"`{each['name']}`", each["in"], type_of(each["schema"]) + ", required" * each.get("required", False),
                 described(each)) for each in map(resolved, operation.get("parameters", []))))
            if "requestBody" in operation:
                yield from message("Body", operation["requestBody"])
            for status, response in operation["responses"].items():
                yield from message("Otherwise" if status == "default" else status, resolved(response))
    yield "## Headers of responses"
    yield table("header | meaning", ((f"`{name}`", described(each)) for name, each in components["headers"].items()))
    yield "## Types"
    for name, schema in components["schemas"].items():
        yield from (f"### `{name}` {{#{name}}}", f"Type: {type_of(schema)}. {described(schema)}",
                    table("field | type | meaning", fields(schema)))
