"""The layout of the types that postcard encodes.

Postcard writes no names: a variant is its index, and a struct is its fields in order. So types and
members may be renamed, and variants appended. Every other change makes stored data unreadable.

    meta::Proposal = (now_ns: i64, command: meta::Command)
    meta::Command = enum
    meta::Command 7 = FinishSync(dir: types::Ino, started_ns: i64)
"""

import re
from collections.abc import Iterator
from itertools import count, takewhile

from interfaces.facts import Facts, Kind, moved
from interfaces.rust import ENUM, OPTIONAL, Types, split
from interfaces.tree import Tree

# Every type in these files that serde reads is encoded with postcard, as are the types inside it.
ROOTS = (
    "dataplane/cache/src/index/mod.rs",
    "dataplane/consensus/src/conf.rs",
    "dataplane/consensus/src/snapshot.rs",
    "dataplane/meta/src/",
    "dataplane/types/src/credential.rs",
)
DECLARED = re.compile(r"\w+(?:::\w+)+")


def extract(tree: Tree) -> Facts:
    types = Types(tree.rust)
    facts: Facts = {}
    pending = [
        each.name for each in types.all if each.path.startswith(ROOTS) and not each.is_legacy
    ]
    while pending:
        if (name := pending.pop()) not in facts:
            facts[name], variants = types.layout(name)
            facts |= {f"{name} {index}": variant for index, variant in enumerate(variants)}
            pending += DECLARED.findall(" ".join([facts[name], *variants]))
    return facts


def variants(facts: Facts, enum: str) -> list[tuple[str, str]]:
    """The name and the fields of each."""
    names = takewhile(facts.__contains__, (f"{enum} {index}" for index in count()))
    parts = (facts[name].partition("(") for name in names)
    return [(name, f"({rest or ')'}") for name, _, rest in parts]


def fields(layout: str) -> list[tuple[str, str]]:
    """The name, which is empty in a tuple, and the type of each."""
    named = (re.sub(r"^(?!\w+\??: )", ": ", field) for field in split(layout[1:-1]))
    return [(name, rest) for name, _, rest in (field.partition(": ") for field in named)]


def numbered(members: list[tuple[str, str]]) -> dict[str, str]:
    return {str(index): name for index, (name, _) in enumerate(members)}


class Comparison:
    """Follows recorded and current types side by side, whatever they are called."""

    def __init__(self, old: Facts, new: Facts) -> None:
        self.old, self.new = old, new
        self.seen: set[tuple[str, str]] = set()

    def types(self, where: str, old: str, new: str) -> Iterator[str]:
        if old in self.old and new in self.new:
            if (old, new) in self.seen:
                return
            self.seen.add((old, new))
            where = old
        before, now = self.old.get(old, old), self.new.get(new, new)
        generic = [re.fullmatch(r"(\w+)<(.*)>", each) for each in (before, now)]
        if before == now == ENUM:
            yield from self.enums(old, variants(self.old, old), variants(self.new, new))
        elif before[0] == now[0] == "(" and not self.wraps(before, now):
            yield from self.structs(where, fields(before), fields(now))
        # A struct with one field is encoded as that field.
        elif now[0] == "(" and len(fields(now)) == 1:
            yield from self.types(where, old, fields(now)[0][1])
        elif before[0] == "(" and len(fields(before)) == 1:
            yield from self.types(where, fields(before)[0][1], new)
        elif generic[0] and generic[1] and generic[0][1] == generic[1][1]:
            for pair in zip(split(generic[0][2]), split(generic[1][2]), strict=True):
                yield from self.types(where, *pair)
        elif before != now:
            yield f"{where} was {old} and is {new}"

    def wraps(self, old: str, new: str) -> bool:
        """Whether several fields have moved into a struct of their own."""
        inner = [self.new.get(rust_type, rust_type) for _, rust_type in fields(new)]
        return len(fields(old)) > 1 and len(inner) == 1 and inner[0][0] == "("

    def enums(
        self, where: str, old: list[tuple[str, str]], new: list[tuple[str, str]]
    ) -> Iterator[str]:
        if what := next(moved(numbered(old), numbered(new)), None):
            yield f"{where}: {what}"
            return
        for (name, before), (_, now) in zip(old, new, strict=False):
            yield from self.types(f"{where}::{name}", before, now)

    def structs(
        self, where: str, old: list[tuple[str, str]], new: list[tuple[str, str]]
    ) -> Iterator[str]:
        if what := next(moved(numbered(old), numbered(new)), None):
            yield f"{where}: {what}"
            return
        for name, added in new[len(old) :]:
            if not name.endswith(OPTIONAL):
                yield f"{where} has the new field {name or added}"
        for index, ((name, before), (renamed, now)) in enumerate(zip(old, new, strict=False)):
            if name.endswith(OPTIONAL) and not renamed.endswith(OPTIONAL):
                yield f"{where}.{renamed} can no longer be absent"
            yield from self.types(f"{where}.{name or index}", before, now)


def compare(old: Facts, new: Facts) -> Iterator[str]:
    inner = {
        name
        for fact, layout in old.items()
        for name in DECLARED.findall(layout)
        if name != fact.split()[0]
    }
    added = [name for name in new if " " not in name and name not in old]
    comparison = Comparison(old, new)
    for name in (name for name in old if " " not in name and name not in inner):
        if name in new:
            yield from comparison.types(name, name, name)
        elif all(any(Comparison(old, new).types(name, name, other)) for other in added):
            yield f"{name} is missing, and no new type has its layout"


ENCODING = Kind("encoding", extract, compare, "restore the layout, and append a variant instead")
