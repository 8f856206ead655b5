"""docs/reference/helm.md, from the chart's schema, and the defaults and comments of its values."""

import json
import sys
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from typing import Any

import yaml

from references.markup import prose, table
from references.sources import ROOT, GenerationError

INTRODUCTION = """\
# Helm values

Set these values with `--set` or `--values` when you [install](../start/install.md#on-kubernetes)
the chart. It refuses unknown ones. Masters, workers and gateways are configured in their
[CacheCluster](crds.md#cachecluster) instead."""

VALUES = "manifests/chart/values.yaml"
SCHEMA = "manifests/chart/values.schema.json"

Schema = dict[str, Any]
Key = tuple[str, ...]


def declared(root: Schema, parent: Schema, above: Key = ()) -> Iterator[tuple[Key, str]]:
    """Key and type of each value."""
    for name, schema in parent["properties"].items():
        key = (*above, name)
        if "$ref" in schema:
            schema = root["definitions"][schema["$ref"].removeprefix("#/definitions/")]
        if "properties" in schema:
            yield from declared(root, schema, key)
        # Without a type, it is no setting: Helm itself passes `global` to every subchart.
        elif "type" in schema:
            yield key, schema["type"]


def comments(
    lines: list[str], node: yaml.Node | None, above: Key = ()
) -> Iterator[tuple[Key, str]]:
    """The comment directly above each key."""
    if not isinstance(node, yaml.MappingNode) or node.flow_style:
        return
    for name, value in node.value:
        key = (*above, name.value)
        upwards = (line.strip() for line in reversed(lines[: name.start_mark.line]))
        comment = list(takewhile(lambda line: line.startswith("#"), upwards))
        yield key, " ".join(line.removeprefix("#") for line in reversed(comment))
        yield from comments(lines, value, key)


def default(values: Any, key: Key) -> str:
    for name in key:
        if name not in values:
            return ""
        values = values[name]
    text = yaml.safe_dump(values, default_flow_style=True, sort_keys=False, width=sys.maxsize)
    return f"`{text.splitlines()[0]}`"


def page(_programs: Path) -> Iterator[str]:
    text = (ROOT / VALUES).read_text("utf-8")
    schema = json.loads((ROOT / SCHEMA).read_text("utf-8"))
    values = yaml.safe_load(text)
    commented = dict(comments(text.splitlines(), yaml.compose(text, yaml.SafeLoader)))
    rows = []
    for key, kind in declared(schema, schema):
        name = ".".join(key)
        description = commented.get(key)
        if not description:
            raise GenerationError(f"{VALUES}: {name} has no description: add a comment above it")
        rows.append((f"`{name}`", kind, default(values, key), prose(description)))
    yield INTRODUCTION
    yield table(["Value", "Type", "Default", "Description"], rows)
