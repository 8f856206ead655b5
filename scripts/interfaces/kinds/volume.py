"""The signatures of the public methods of `vfs::Volume`, without the names of their parameters."""

import re

from interfaces.facts import Facts, Kind, unchanged
from interfaces.syntax import Node, rust_items
from interfaces.tree import Tree


def extract(tree: Tree) -> Facts:
    return {
        f"Volume::{method.text_of('name')}": signature(method)
        for block in rust_items(tree, "dataplane/vfs/src/", "impl_item")
        if block.text_of("type").rpartition("::")[2] == "Volume"
        for method in block.field("body").children("function_item")
        if method.words("visibility_modifier") == ["pub"] and "cfg(test)" not in method.attributes()
    }


def signature(method: Node) -> str:
    parameters = method.field("parameters").children("self_parameter", "parameter")
    types = [each.text_of("type") or each.text.removeprefix("mut ") for each in parameters]
    words = [
        *(word for word in method.words("function_modifiers") if word != "const"),
        f"fn{method.text_of('type_parameters')}({', '.join(types)})",
        f"-> {method.text_of('return_type') or '()'}",
        *method.words("where_clause"),
    ]
    # Paths of modules and line breaks are only spelling.
    text = re.sub(r"\b[a-z_]+::|(?<=[(<]) |,? (?=[)>])|,$", "", " ".join(words))
    return re.sub(r"\bSelf\b", "Volume", text)


VOLUME = Kind("vfs", extract, unchanged, "restore it, beside any new method", since=(0, 3))
