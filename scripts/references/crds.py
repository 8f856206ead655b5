"""docs/reference/crds.md, from the schemas in crds/yaml."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from references.markup import code, link, paragraph, prose, table
from references.sources import ROOT, GenerationError

INTRODUCTION = """\
`kubectl explain dataset.spec` prints the same descriptions. `[]` stands for each item of a list. A
required field is needed only if its parent is set. The API server also checks formats and
combinations of fields, and its message names the rule."""

COLUMNS = ["Field", "Type", "Description"]
# Kubernetes' own types, whose fields Kubernetes documents.
STANDARD_TYPES = {
    "affinity": "Affinity",
    "conditions": "Condition",
    "tolerations": "Toleration",
    "topologySpreadConstraints": "TopologySpreadConstraint",
}
# Smaller objects are repeated, because that is easier to read than a cross-reference.
MIN_SHARED_FIELDS = 3

Schema = dict[str, Any]
Row = tuple[str, str, str]


def type_name(path: str, schema: Schema) -> str:
    if "enum" in schema:
        return code(value for value in schema["enum"] if value is not None)
    if schema.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "items" in schema:
        item = STANDARD_TYPES.get(path.rpartition(".")[2]) or type_name(path, schema["items"])
        limit = f" (at most {schema['maxItems']})" if "maxItems" in schema else ""
        return f"list of {item}{limit}"
    if isinstance(values := schema.get("additionalProperties"), dict):
        return f"map of {type_name(path, values)}"
    if "type" in schema:
        return STANDARD_TYPES.get(path.rpartition(".")[2]) or str(schema["type"])
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        return "any"
    raise GenerationError(f"crds/yaml: cannot name the type of {path}")


def description(path: str, schema: Schema) -> str:
    if not schema.get("description"):
        raise GenerationError(f"crds/yaml: {path} has no description: add a doc comment")
    text = prose(schema["description"])
    if "default" in schema and not re.search(r"\bdefault", text, re.IGNORECASE):
        text += f" Defaults to `{json.dumps(schema['default'])}`."
    return text


def rows(prefix: str, parent: Schema, listed: dict[str, str]) -> Iterator[Row]:
    """All fields below `parent`. `listed` maps each set of fields to its first path."""
    for name, schema in parent.get("properties", {}).items():
        path = prefix + name
        kind = type_name(path, schema)
        if name in parent.get("required", []):
            kind += "; required"
        text = description(path, schema)
        inner = {} if name in STANDARD_TYPES else schema.get("items", schema)
        fields = inner.get("properties", {})
        first = listed.setdefault(json.dumps([fields, inner.get("required")]), path)
        if first != path and len(fields) >= MIN_SHARED_FIELDS:
            yield f"`{path}`", kind, f"{text} Has the fields of `{first}`."
        else:
            yield f"`{path}`", kind, text
            yield from rows(path + ("[]." if "items" in schema else "."), inner, listed)


def describe(definition: Schema) -> Iterator[str]:
    names = definition["names"]
    kind = names["kind"]
    version = next(each for each in definition["versions"] if each["storage"])
    schema = version["schema"]["openAPIV3Schema"]
    yield f"## {kind}"
    yield paragraph(description(kind, schema))
    yield table(
        ["API version", "Scope", "Names in kubectl"],
        [
            (
                f"`{definition['group']}/{version['name']}`",
                definition["scope"],
                code([names["plural"], names["singular"], *names.get("shortNames", [])]),
            )
        ],
    )
    for part in ("spec", "status"):
        yield f"### {kind} `{part}`"
        yield table(COLUMNS, rows("", schema["properties"][part], {}))


def page(_programs: Path) -> Iterator[str]:
    paths = sorted(ROOT.glob("crds/yaml/*.yaml"))
    documents = [yaml.safe_load(path.read_text("utf-8")) for path in paths]
    definitions = [each["spec"] for each in documents if each["kind"] == "CustomResourceDefinition"]
    kinds = [each["names"]["kind"] for each in definitions]
    yield "# Custom resources"
    yield "\n".join(f"- {link(kind, kind)}" for kind in kinds)
    yield INTRODUCTION
    for definition in definitions:
        yield from describe(definition)
