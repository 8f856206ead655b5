"""The signatures of the Rust API that the manual shows, without the names of parameters."""

import re

from interfaces.facts import Facts, Kind, unchanged
from interfaces.syntax import Node, rust_items
from interfaces.tree import Tree

# What docs/reference/gateway.md names, and what its example calls.
SHOWN = {
    "Objects": {"ahead", "copy", "list", "locations", "new", "open", "put", "remove", "stat"},
    "OpenObject": {"read"},
    "Vfs": {"connect"},
    "Volume": {"new"},
}


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    for block in rust_items(tree, "dataplane/vfs/src/", "impl_item"):
        owner = block.text_of("type").rpartition("::")[2]
        for method in block.field("body").children("function_item"):
            name = method.text_of("name")
            if name in SHOWN.get(owner, ()) and method.words("visibility_modifier") == ["pub"]:
                facts[f"{owner}::{name}"] = re.sub(r"\bSelf\b", owner, signature(method))
    return facts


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
    return re.sub(r"\b[a-z_]+::|(?<=[(<]) |,? (?=[)>])|,$", "", " ".join(words))


RUST = Kind("rust", extract, unchanged, "restore it, beside any new method")
