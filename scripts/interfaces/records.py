"""The record of the last release. Each line is one fact: `KIND NAME [= VALUE]`."""

from pathlib import Path

from references.sources import ROOT, GenerationError

from interfaces.facts import Facts

# What the manual shows.
INTERFACES = ROOT / "e2e/releases/interfaces.txt"
# How stored data is laid out.
LAYOUTS = ROOT / "e2e/releases/layouts.txt"
NOTICE = "# Release {}, recorded by scripts/interfaces. See docs/internals/contributing.md.\n"

# The facts of each kind.
Record = dict[str, Facts]


def render(record: Record) -> str:
    return "".join(
        f"{kind} {name}{value and ' = ' + value}\n"
        for kind, facts in sorted(record.items())
        for name, value in sorted(facts.items())
    )


def parse(text: str) -> Record:
    record: Record = {}
    for line in text.splitlines():
        if not line.startswith("#"):
            kind, _, fact = line.partition(" ")
            name, _, value = fact.partition(" = ")
            record.setdefault(kind, {})[name] = value
    return record


def write(path: Path, release: str, record: Record) -> None:
    if empty := [kind for kind, facts in record.items() if not facts]:
        raise GenerationError(f"found no interface of the kind {empty[0]}: correct its extraction")
    path.write_text(NOTICE.format(release) + render(record), "utf-8")
