"""The public API of the Hadoop jar: types, members, configuration keys and registered services.

Each thing that a caller may rely on is a fact, such as `@public`, so that a break is a lost fact.
The exception is `@abstract`, which breaks callers when it appears.
"""

import re
from collections.abc import Iterator

from interfaces.facts import Facts, Kind, unchanged
from interfaces.syntax import Node, parse
from interfaces.tree import Tree

SOURCES = "clients/hadoop/src/main"
TYPES = [
    f"{each}_declaration" for each in ("annotation_type", "class", "enum", "interface", "record")
]


def extract(tree: Tree) -> Facts:
    facts: Facts = {}
    for path in sorted(tree.root.glob(f"{SOURCES}/java/**/*.java")):
        file = parse(str(path), path.read_text("utf-8"))
        facts |= Source(file).facts
        keys = [text for text in file.strings() if re.fullmatch(r"fs\.forebay\.[\w.-]+", text)]
        facts |= {f"key {key}": "" for key in keys}
    for path in sorted(tree.root.glob(f"{SOURCES}/resources/META-INF/services/*")):
        for provider in re.sub("#.*", "", path.read_text("utf-8")).split():
            facts[f"service {path.name} {provider}"] = ""
    return facts


def is_visible(modifiers: set[str]) -> bool:
    return "private" not in modifiers and not modifiers.isdisjoint({"public", "protected"})


class Source:
    """Collects the facts of one file."""

    def __init__(self, file: Node) -> None:
        imports = [each.children()[0].text for each in file.children("import_declaration")]
        self.imports = {name.rpartition(".")[2]: name for name in imports}
        self.facts: Facts = {}
        for package in file.children("package_declaration"):
            for item in file.children(*TYPES):
                self.add_type(package.children()[-1].text, item, set(item.words("modifiers")))

    def qualified(self, java_type: str) -> str:
        return re.sub(r"(?<![\w.])\w+", lambda name: self.imports.get(name[0], name[0]), java_type)

    def add(self, subject: str, value: str, modifiers: set[str]) -> None:
        if is_visible(modifiers):
            aspects = modifiers & {"abstract", "public", "static"}
            if modifiers.isdisjoint({"final", "sealed"}):
                aspects.add("not final")
            self.facts |= {subject: value} | {f"{subject} @{aspect}": "" for aspect in aspects}

    def add_type(self, scope: str, item: Node, modifiers: set[str]) -> None:
        if not is_visible(modifiers):
            return
        name, kind = f"{scope}.{item.text_of('name')}", item.kind.removesuffix("_declaration")
        self.add(name, kind, modifiers)
        for clause in item.children("superclass", "super_interfaces", "extends_interfaces"):
            for base in (clause.children("type_list") or [clause])[0].children():
                self.facts[f"{name} base {self.qualified(base.text)}"] = ""
        body = item.field("body")
        if kind == "record" or (kind == "class" and not body.children("constructor_declaration")):
            access = modifiers & {"public", "protected"}
            self.add(f"{name}#new({self.parameters(item)})", "void", access | {"final"})
        if kind == "record":
            for part in item.field("parameters").children():
                result = self.qualified(part.text_of("type"))
                self.add(f"{name}#{part.text_of('name')}()", result, {"public", "final"})
        for block in [body, *body.children("enum_body_declarations")]:
            for member in block.children():
                own = set(member.words("modifiers")) | (
                    {"public"} if kind == "interface" else set()
                )
                self.add_member(name, member, own, is_final="final" in modifiers)

    def add_member(self, owner: str, member: Node, modifiers: set[str], is_final: bool) -> None:
        name, result = member.text_of("name"), self.qualified(member.text_of("type") or "void")
        for clause in member.children("throws"):
            thrown = sorted(self.qualified(each.text) for each in clause.children())
            result += f" throws {', '.join(thrown)}"
        match member.kind:
            case "constructor_declaration":
                self.add(f"{owner}#new({self.parameters(member)})", result, modifiers | {"final"})
            case "method_declaration":
                if is_final:
                    modifiers.add("final")
                if not member.text_of("body") and "native" not in modifiers:
                    modifiers.add("abstract")
                self.add(f"{owner}#{name}({self.parameters(member)})", result, modifiers)
            case "field_declaration" | "constant_declaration":
                for variable in member.children("variable_declarator"):
                    self.add(f"{owner}#{variable.text_of('name')}", result, modifiers)
            case "enum_constant":
                self.add(f"{owner}#{name}", owner, {"public", "static", "final"})
            case kind if kind in TYPES:
                self.add_type(owner, member, modifiers)

    def parameters(self, item: Node) -> str:
        types = []
        for parameters in item.children("formal_parameters"):
            for parameter in parameters.children():
                java_type = next(each for each in parameter.children() if each.kind != "modifiers")
                dots = "..." if parameter.kind == "spread_parameter" else ""
                types.append(
                    self.qualified(java_type.text) + parameter.text_of("dimensions") + dots
                )
        return ", ".join(types)


def compare(old: Facts, new: Facts) -> Iterator[str]:
    def is_compared(name: str) -> bool:
        # A missing member is reported once, without its aspects.
        subject, _, aspect = name.partition(" @")
        return not aspect or (aspect != "abstract" and subject in new)

    yield from unchanged({name: value for name, value in old.items() if is_compared(name)}, new)
    for name in sorted(new.keys() - old.keys()):
        subject, is_abstract, _ = name.partition(" @abstract")
        if is_abstract and subject.partition("#")[0] in old:
            yield f"{subject} has become abstract"


JAVA = Kind("java", extract, compare, "restore it in clients/hadoop")
