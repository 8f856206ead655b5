"""The keys of configuration files, and so the environment variables that override them."""

import re

from references.configuration import FILES, TYPES, Schema

from interfaces.facts import Facts, Kind, choices, widened
from interfaces.tree import Tree


def extract(tree: Tree) -> Facts:
    schema = Schema(tree.rust)
    facts: Facts = {}
    for struct, command in FILES.items():
        facts |= {command: "table"} | keys(schema, struct, f"{command} ")
    return facts


def aliases(text: str) -> list[str]:
    return re.findall(r'\balias = "([^"]*)"', text)


def keys(schema: Schema, name: str, prefix: str) -> Facts:
    struct = schema.item(name)
    whole = struct.serde(struct.attributes, {"default", "deny_unknown_fields", "into", "try_from"})
    if "try_from" in whole:
        return keys(schema, whole["try_from"], prefix)
    facts: Facts = {}
    for field in struct.members():
        known = {"alias", "default", "deserialize_with", "skip_serializing_if"}
        serde = struct.serde(field["attributes"], known)
        wrapper, inner = struct.type_of(field)
        subject = prefix + field["name"]
        for spelling in [subject, *(prefix + alias for alias in aliases(field["attributes"]))]:
            if wrapper == "Vec":
                facts |= {spelling: "list"} | value(schema, f"{spelling}[]", inner)
            else:
                facts |= value(schema, spelling, inner)
            if spelling != subject:
                facts[f"{spelling} @alias"] = subject
        if wrapper != "Option" and "default" not in whole | serde:
            facts[f"{subject} @required"] = ""
    return facts


def value(schema: Schema, subject: str, rust_type: str) -> Facts:
    if rust_type in TYPES:
        return {subject: TYPES[rust_type]}
    item = schema.item(rust_type)
    if item.is_struct:
        return {subject: "table"} | keys(schema, rust_type, f"{subject}.")
    return {subject: "string"} | choices(subject, schema.variants(rust_type) + aliases(item.body))


CONFIG = Kind("config", extract, widened, "restore it")
