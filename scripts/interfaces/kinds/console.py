"""The routes of the console, with their query parameters and the fields of their answers.

The answers come from the sources, because many lists are empty in a playground.
"""

import re
from pathlib import PurePath

from references.sources import GenerationError

from interfaces.documents import Documents
from interfaces.facts import Facts, Kind, unchanged
from interfaces.syntax import Node, rust_items
from interfaces.tree import Tree

SOURCES = "dataplane/console/src/"
API = "/api/v1/"
# The methods that read a parameter.
READS = re.compile(r"\bquery ?\.(?:bytes|text|value)\b")


def routes(tree: Tree) -> list[tuple[str, str]]:
    """The method and path of each route, except the assets that only our own pages load."""
    constants = rust_items(tree, SOURCES, "const_item")
    words = [
        word for each in constants if each.text_of("name") == "ROUTES" for word in each.strings()
    ]
    pairs = zip(words[::2], words[1::2], strict=True)
    return [(method, path) for method, path in pairs if not path.endswith((".css", ".js"))]


def extract(tree: Tree) -> Facts:
    handlers, documents = Handlers(tree), Documents(rust_items(tree, SOURCES, "struct_item"))
    facts: Facts = {}
    for method, path in routes(tree):
        route, handler = f"{method} {path}", handlers.of(path)
        facts[route] = ""
        facts |= {f"{route} ?{name}": "" for name in handlers.common | handlers.parameters(handler)}
        if path.startswith(API):
            view = handler.text_of("return_type").removeprefix("Result<").removesuffix(">")
            facts |= documents.written(f"{route} answer", view)
        elif path.endswith(".csv"):
            header = max(handler.strings(), key=lambda text: len(re.findall(r"\w,\w", text)))
            columns = re.findall(r"(?<!\\)\b\w+", header)
            facts |= {f"{route} column {name}": str(at) for at, name in enumerate(columns, 1)}
    return facts


class Handlers:
    """Follows calls from the `match` in routes.rs through the functions of the module `api`."""

    def __init__(self, tree: Tree) -> None:
        # Calls are resolved by name, so functions that never see a request are left out.
        self.functions = [
            function
            for function in rust_items(tree, f"{SOURCES}api/", "function_item")
            if re.search(r"\b(Query|Scope)\b", function.text_of("parameters"))
        ]
        self.by_name: dict[str, Node] = {}
        for arm in rust_items(tree, f"{SOURCES}routes.rs", "match_arm"):
            if called := self.called(arm):
                self.by_name |= dict.fromkeys(arm.field("pattern").strings() or ["_"], called[0])
        # The parameters that are read for every route.
        self.common = {
            name
            for function in rust_items(tree, f"{SOURCES}routes.rs", "function_item")
            for called in self.called(function)
            if called not in self.by_name.values()
            for name in self.parameters(called)
        }

    def of(self, path: str) -> Node:
        name = path.removeprefix(API).removeprefix("/")
        if handler := self.by_name.get(name, self.by_name.get("_")):
            return handler
        raise GenerationError(f"cannot find the handler of {path}: correct {__file__}")

    def called(self, caller: Node) -> list[Node]:
        found = []
        for call in caller.find("call_expression"):
            callee = call.field("function")
            name = callee.text_of("field") or callee.text_of("name") or callee.text
            named = [each for each in self.functions if each.text_of("name") == name]
            module = callee.text_of("path").rpartition("::")[2]
            if module.islower() and module != "super":
                named = [
                    each for each in named if module in PurePath(each.path).with_suffix("").parts
                ]
            found += [each for each in named if each.path == caller.path] or named
        return found

    def parameters(self, function: Node, callers: tuple[Node, ...] = ()) -> set[str]:
        if function in callers or "Query" not in function.text_of("parameters"):
            return set()
        closures = [
            each.text_of("pattern")
            for each in function.find("let_declaration")
            if each.children("closure_expression") and READS.search(each.text)
        ]
        names: set[str] = set()
        for call in function.find("call_expression"):
            if READS.fullmatch(callee := call.text_of("function")) or callee in closures:
                for first in call.field("arguments").children()[:1]:
                    names.update(first.strings())
        for called in self.called(function):
            names |= self.parameters(called, (*callers, function))
        return names


CONSOLE = Kind("console", extract, unchanged, "restore it in dataplane/console")
