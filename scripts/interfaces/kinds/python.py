"""The public API of the Python package: what its modules name in `__all__`, and its entry points.

A parameter is a subject for each way to pass it: `f #1` by position, and `f name` by keyword.
"""

import tomllib
from collections.abc import Iterator

import griffe  # type: ignore[import-not-found, unused-ignore]

from interfaces.facts import Facts, Kind, widened
from interfaces.tree import Tree

PROJECT = "clients/python"


def extract(tree: Tree) -> Facts:
    project = tomllib.loads(tree.text(f"{PROJECT}/pyproject.toml"))["project"]
    package = griffe.load(
        project["name"],
        search_paths=[tree.root / PROJECT / "src"],
        try_relative_path=False,
        allow_inspection=False,
    )
    facts = exported(package)
    groups = {"console_scripts": project.get("scripts", {})} | project.get("entry-points", {})
    for group, entries in groups.items():
        facts |= {f"entry point {group} {name}": target for name, target in entries.items()}
    return facts


def exported(module: griffe.Object | griffe.Alias) -> Facts:
    facts: Facts = {module.path: "module"} if module.exports else {}
    for name, member in module.members.items():
        if not member.is_alias and member.is_module:
            facts |= {} if member.is_private else exported(member)
        elif member.is_exported:
            facts |= described(f"{module.path}.{name}", member)
    return facts


def described(subject: str, member: griffe.Object | griffe.Alias) -> Facts:
    item = definition(member)
    if isinstance(item, griffe.Function):
        labels = sorted(item.labels & {"async", "classmethod", "staticmethod"})
        return {subject: " ".join([*labels, "function"])} | parameters(subject, item)
    if not isinstance(item, griffe.Class):
        is_read_only = "property" in item.labels and "writable" not in item.labels
        return {subject: "get" if is_read_only else "get|set"}
    # Every class has a constructor, so the parameters of a new `__init__` count as added ones.
    facts = {subject: "class", f"{subject}.__init__": "function"}
    for base in (base for each in [item, *item.mro()] for base in each.bases):
        path = base if isinstance(base, str) else base.canonical_path
        if not path.startswith(f"{item.package.name}."):
            facts[f"{subject} base {path}"] = ""
    # `class Name[T]` has this base without naming it.
    if item.type_parameters:
        facts[f"{subject} base typing.Generic"] = ""
    for name, inner in item.all_members.items():
        if not inner.is_private:
            facts |= described(f"{subject}.{name}", inner)
    return facts


def definition(member: griffe.Object | griffe.Alias) -> griffe.Object:
    """Follows imports, and assignments such as `old_name = new_name`."""
    item = member.final_target if isinstance(member, griffe.Alias) else member
    if (
        isinstance(item, griffe.Attribute)
        and isinstance(item.value, griffe.ExprName)
        and item.parent
    ):
        other = item.parent.members.get(item.value.name)
        if other is not None and (other.is_function or other.is_class):
            return definition(other)
    return item


def parameters(subject: str, function: griffe.Function) -> Facts:
    kinds = griffe.ParameterKind
    is_bound = (
        function.parent and function.parent.is_class and "staticmethod" not in function.labels
    )
    facts: Facts = {}
    for number, parameter in enumerate(list(function.parameters)[1 if is_bound else 0 :], 1):
        position, keyword = f"{subject} #{number}", f"{subject} {parameter.name}"
        match parameter.kind:
            case kinds.var_positional:
                facts |= {f"{subject} *": "", f"{subject} * @alias": position}
            case kinds.var_keyword:
                facts[f"{subject} **"] = ""
            case kinds.keyword_only:
                facts[keyword] = ""
            case kinds.positional_only:
                facts[position] = ""
            case _:
                facts |= {position: "", keyword: "", f"{keyword} @alias": position}
        if parameter.required:
            facts[f"{position if position in facts else keyword} @required"] = ""
    return facts


def compare(old: Facts, new: Facts) -> Iterator[str]:
    yield from widened(old, new)
    for name, position in old.items():
        keyword, is_alias, _ = name.partition(" @alias")
        if is_alias and keyword in new and new.get(name) != position:
            yield f"{keyword} is no longer the parameter {position.split()[-1]}"


PYTHON = Kind("python", extract, compare, f"restore it in {PROJECT}")
