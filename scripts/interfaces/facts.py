"""Facts about interfaces, and the rules that say which change breaks one.

A fact is a name and a value. The name is a subject, such as `Dataset spec.mounts[].uri`, whose
value is its type. A subject that takes input can have further facts, `SUBJECT @ASPECT`:

    @required        it must be given whenever its parent is
    @value X         it takes only some values, and X is one of them
    @restricted      a list of values, a pattern or a CEL rule limits it
    @maxLength etc.  a bound, named as in JSON Schema
    @alias           it is another spelling of the subject in the value
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from interfaces.tree import Tree

Facts = dict[str, str]

ANY = "any"
# The types to which each bound applies.
BOUNDS = {
    f"{side}{measure}": types
    for side in ("min", "max")
    for measure, types in {
        "imum": {"integer", "number"},
        "Length": {"string"},
        "Items": {"array"},
        "Properties": {"object"},
    }.items()
}


@dataclass(frozen=True)
class Kind:
    name: str
    extract: Callable[[Tree], Facts]
    # Given the recorded and the current facts, says what is broken.
    compare: Callable[[Facts, Facts], Iterator[str]]
    remedy: str
    # Given the same, returns the recorded facts that hold although `extract` does not list them.
    unlisted: Callable[[Facts, Facts, Tree], Facts] = lambda *_: {}

    def breaks(self, old: Facts, new: Facts, tree: Tree) -> list[str]:
        found = self.compare(old, self.unlisted(old, new, tree) | new)
        return [f"{self.name} {what}: {self.remedy}" for what in found]


def parent(subject: str) -> str:
    """The subject that contains this one; empty if there is none."""
    return re.sub(r"(\[\]|(^|[ .])[^ .\[]+)$", "", subject)


def subjects(facts: Facts) -> list[str]:
    return [name for name in facts if " @" not in name]


def choices(subject: str, values: list[str]) -> Facts:
    """The facts of a subject that takes only these values."""
    return dict.fromkeys([f"{subject} @restricted", *(f"{subject} @value {v}" for v in values)], "")


def unchanged(old: Facts, new: Facts) -> Iterator[str]:
    """For output: everything is still there, with the same type if the release showed one."""
    for name, value in old.items():
        if name not in new:
            yield f"{name} is missing"
        elif value not in ("", new[name]):
            yield f"{name} was {value} and is {new[name] or 'null'}"


def widened(old: Facts, new: Facts) -> Iterator[str]:
    """For input: everything that was accepted still is."""
    for subject in subjects(old):
        if subject not in new:
            yield f"{subject} is missing"
        elif not accepts(new[subject], old[subject]):
            yield f"{subject} took {old[subject]} and takes {new[subject]}"
        else:
            yield from (f"{subject} {what}" for what in narrowings(subject, old, new))
    for subject in subjects(new):
        if f"{subject} @required" in new and parent(subject) in old:
            aliases = [name for name in subjects(new) if new.get(f"{name} @alias") == subject]
            if not any(f"{name} @required" in old for name in [subject, *aliases]):
                yield f"{subject} has become required"


def accepts(new: str, old: str) -> bool:
    types = set(new.split("|"))
    if "number" in types:
        types.add("integer")
    return new == ANY or types >= set(old.split("|"))


def narrowings(subject: str, old: Facts, new: Facts) -> Iterator[str]:
    before, now = aspects(subject, old), aspects(subject, new)
    if any(aspect.startswith("value ") for aspect in now):
        lost = [aspect for aspect in before if aspect.startswith("value ") and aspect not in now]
        yield from (f"no longer takes the {aspect}" for aspect in lost)
    # With more types, a restriction may concern only the added ones.
    if "restricted" in now and "restricted" not in before and old[subject] == new[subject]:
        yield "took every value and takes only some"
    for bound, types in BOUNDS.items():
        if bound not in now or types.isdisjoint(old[subject].split("|")):
            continue
        if bound in before:
            growth = float(now[bound]) - float(before[bound])
            if growth > 0 if bound.startswith("min") else growth < 0:
                yield f"had the {bound} {before[bound]} and has {now[bound]}"
        # A pattern or a rule may have implied the bound.
        elif "restricted" not in before:
            yield f"had no {bound} and has {now[bound]}"


def aspects(subject: str, facts: Facts) -> Facts:
    prefix = f"{subject} @"
    return {name[len(prefix) :]: value for name, value in facts.items() if name.startswith(prefix)}


def moved(old: dict[str, str], new: dict[str, str]) -> Iterator[str]:
    """Given the names of members by their number, says which have lost their number.

    A member may be renamed. Its name may pass to a new member if it is now called `Former…`.
    """
    numbers = {name: number for number, name in new.items() if name}
    for number, name in old.items():
        if numbers.get(name, number) != number:
            if not new.get(number, "").lower().startswith("former"):
                yield f"{name} had the number {number} and has {numbers[name]}"
        elif number not in new:
            yield f"{name or 'the field'} with the number {number} is missing"
