"""The S3 operations that the gateway implements, and the routes that it adds to them."""

import re

from interfaces.facts import Facts, Kind, unchanged
from interfaces.syntax import Node, rust_items
from interfaces.tree import Tree

SOURCES = "dataplane/gateway/src/"


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    for block in rust_items(tree, SOURCES, "impl_item"):
        trait = block.text_of("trait").rpartition("::")[2]
        for function in block.field("body").children("function_item"):
            name = function.text_of("name")
            if trait == "S3":
                facts[f"operation {name.title().replace('_', '')}"] = ""
            elif (trait, name) == ("S3Route", "is_match"):
                facts |= routes(function)
    return facts


def routes(matcher: Node) -> Facts:
    """A route is selected by its method, and by a path or a query parameter."""
    targets = [text if text.startswith("/") else f"?{text}" for text in matcher.strings()]
    methods = re.findall(r"Method::(\w+)", matcher.text)
    return {f"{method} {target}": "" for method in methods for target in targets}


GATEWAY = Kind("gateway", extract, unchanged, "serve it again")
