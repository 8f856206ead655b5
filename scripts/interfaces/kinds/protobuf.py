"""The protobuf messages that workers store: numbers and types of fields, and enum values."""

import re
from collections import defaultdict
from collections.abc import Iterator

from references.sources import GenerationError

from interfaces.facts import Facts, Kind, moved, unchanged
from interfaces.tree import Tree

# The records of dirty files, unsent files and incomplete uploads. The types inside them count, too.
ROOTS = ("PendingFile", "UnsentRecord", "UploadRecord")
# A field, or without a type, a value of an enum.
MEMBER = re.compile(r"(?:(.+) )?(\w+) = (-?\d+)(?: \[.*\])?")


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    for path in sorted(tree.root.glob("dataplane/proto/proto/**/*.proto")):
        facts |= declared(path.read_text("utf-8"))
    stored: Facts = {}
    pending = list(ROOTS)
    while pending:
        name = pending.pop()
        for fact, value in facts.items():
            if fact not in stored and fact.split()[0].endswith(f".{name}"):
                stored[fact] = value
                pending += re.findall(r"\b[A-Z]\w*", value.partition(": ")[2])
    return stored


def declared(source: str) -> Facts:
    facts: Facts = {}
    package = ""
    # The keyword and the name of each open block.
    blocks: list[list[str]] = []
    for words, end in re.findall(r"([^;{}]*)([;{}])", re.sub(r"//.*", "", source)):
        statement = " ".join(words.split())
        scope = ".".join([package, *(block[1] for block in blocks if block[0] != "oneof")])
        if end == "{":
            blocks.append(statement.split())
        elif end == "}":
            blocks.pop()
        elif re.match(r"(syntax|import|option|reserved|rpc)\b|$", statement):
            continue
        elif statement.startswith("package "):
            package = statement.split()[1]
        elif member := MEMBER.fullmatch(statement):
            label = "oneof " if blocks[-1][0] == "oneof" else ""
            facts[f"{scope} {member[3]}"] = f"{member[2]}: {label}{member[1] or 'value'}"
        else:
            raise GenerationError(f"{scope}: cannot parse {statement!r}")
    return facts


def names(facts: Facts) -> dict[str, dict[str, str]]:
    """The members of each message and enum by their number."""
    found: dict[str, dict[str, str]] = defaultdict(dict)
    for fact, value in facts.items():
        scope, _, number = fact.partition(" ")
        found[scope][number] = value.partition(": ")[0]
    return found


def compare(old: Facts, new: Facts) -> Iterator[str]:
    current = names(new)
    for scope, members in names(old).items():
        yield from (f"{scope} {what}" for what in moved(members, current[scope]))
    types = [{fact: value.split(": ")[-1] for fact, value in each.items()} for each in (old, new)]
    # A missing member is reported above.
    recorded = {fact: value for fact, value in types[0].items() if fact in new}
    yield from unchanged(recorded, types[1])


PROTO = Kind("proto", extract, compare, "restore it, and give a change a new number")
