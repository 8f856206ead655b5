"""Syntax trees of Java and Rust sources, from tree-sitter, which needs no compiler."""

# The linters are installed without the requirements of this package.
# mypy: disable-error-code="import-not-found"

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import PurePath

import tree_sitter
import tree_sitter_java
import tree_sitter_rust
from references.sources import GenerationError

from interfaces.tree import Tree

GRAMMARS = {".java": tree_sitter_java.language, ".rs": tree_sitter_rust.language}


@dataclass(frozen=True)
class Node:
    path: str
    raw: tree_sitter.Node

    @property
    def kind(self) -> str:
        return str(self.raw.type)

    @property
    def text(self) -> str:
        """Its source on one line."""
        return " ".join((self.raw.text or b"").decode().split())

    def field(self, name: str) -> Node:
        if child := self.raw.child_by_field_name(name):
            return Node(self.path, child)
        raise GenerationError(f"{self.path}: `{self.text[:60]}` has no {name}")

    def text_of(self, field: str) -> str:
        """Empty if the node lacks this field."""
        return self.field(field).text if self.raw.child_by_field_name(field) else ""

    def children(self, *kinds: str) -> list[Node]:
        """Its children of these kinds, or all but comments and punctuation."""
        found = [Node(self.path, each) for each in self.raw.named_children if not each.is_extra]
        return [each for each in found if not kinds or each.kind in kinds]

    def words(self, kind: str) -> list[str]:
        """The words in its children of one kind, such as its modifiers."""
        return [word for child in self.children(kind) for word in child.text.split()]

    def find(self, *kinds: str) -> Iterator[Node]:
        """The nodes of these kinds at and below it, in the order of the source."""
        if self.kind in kinds:
            yield self
        for child in self.children():
            yield from child.find(*kinds)

    def strings(self) -> list[str]:
        return [literal.text.strip('"') for literal in self.find("string_literal")]

    def attributes(self) -> str:
        """The `#[…]` before a Rust item."""
        found, before = [], self.raw.prev_named_sibling
        while before and (before.is_extra or before.type == "attribute_item"):
            if not before.is_extra:
                found.append(Node(self.path, before).text)
            before = before.prev_named_sibling
        return "\n".join(found)


def parse(path: str, source: str) -> Node:
    language = tree_sitter.Language(GRAMMARS[PurePath(path).suffix]())
    return Node(path, tree_sitter.Parser(language).parse(source.encode()).root_node)


def rust_items(tree: Tree, prefix: str, kind: str) -> list[Node]:
    """The nodes of one kind in the Rust files whose path starts with `prefix`."""
    files = [parse(path, text) for path, text in tree.rust.items() if path.startswith(prefix)]
    return [item for file in files for item in file.find(kind)]
