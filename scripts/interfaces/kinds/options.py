"""Mount options and credentials, from their page, which a test keeps equal to the code."""

import re

from interfaces.facts import Facts, Kind, choices, widened
from interfaces.tree import Tree

PAGE = "docs/reference/options.md"


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    page = tree.text(PAGE)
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
