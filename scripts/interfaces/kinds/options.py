"""Mount options and credentials, from their page, which a test keeps equal to the code."""

import re

from interfaces.facts import Facts, Kind, choices, widened
from interfaces.tree import Tree

PAGE = "docs/reference/options.md"
# Where releases up to 0.3 have it.
FORMER_PAGE = "docs/options.md"


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    page = tree.text(PAGE if (tree.root / PAGE).exists() else FORMER_PAGE)
    for section in re.split("^## ", page, flags=re.MULTILINE):
        # Named in the heading, or else in the example below it.
        head = section.partition("|")[0]
        schemes = re.findall(r"`(\w+)://`", head) or re.findall(r"forebay .* (\w+)://", head)
        for line in re.findall(r"^Credentials: (.*)", head, re.MULTILINE):
            for key in re.findall(r"`(.*?)`", line):
                facts |= {f"{scheme} credential {key}": "" for scheme in schemes}
        for key, values in re.findall(r"^\| `(\w+)` \| .*? \| (.*?) \|", section, re.MULTILINE):
            for scheme in schemes:
                facts |= option(f"{scheme} {key}", values)
        # Release 0.1 has one table, which names the stores of each option but not its values.
        for key, stores in re.findall(r"^\| (\w+) \| ((?:\w\w, )*\w\w) \|", section, re.MULTILINE):
            for scheme in stores.split(", "):
                facts |= {f"{scheme} {key}": "string", f"{scheme} {key} @restricted": ""}
    return facts


def option(subject: str, values: str) -> Facts:
    if re.fullmatch(r"(`\w+`, )+`\w+`", values):
        return {subject: "string"} | choices(subject, re.findall(r"\w+", values))
    if bounds := re.fullmatch(r"(\d+) to (\d+)", values):
        limits = {f"{subject} @minimum": bounds[1], f"{subject} @maximum": bounds[2]}
        return {subject: "integer|string"} | limits
    return {subject: "string"}


OPTION = Kind(
    "option",
    extract,
    widened,
    "restore it in dataplane/ufs-spec or dataplane/types/src/mount_option",
)
