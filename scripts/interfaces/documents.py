"""The JSON that serde makes of Rust structs, with paths as in jq."""

import re

from references.configuration import serde_arguments
from references.sources import GenerationError

from interfaces.facts import ANY, Facts
from interfaces.rust import split
from interfaces.syntax import Node

SCALARS = {
    "String": "string",
    "bool": "boolean",
    r"[iu](\d+|size)": "integer",
    r"f\d+": "number",
    r"(\w+::)*(Value|IgnoredAny)": ANY,
}
UNDERSTOOD = {"alias", "default", "remote", "rename", "rename_all", "skip_serializing_if", "with"}


class Documents:
    def __init__(self, structs: list[Node]) -> None:
        derived = [
            each for each in structs if re.search("Serialize|Deserialize", each.attributes())
        ]
        self.structs = {each.text_of("name"): each for each in derived}

    def shape(self, path: str, rust_type: str) -> Facts:
        """The types at and below `path`, as facts about input."""
        name, _, inner = rust_type.removesuffix(">").partition("<")
        if rust_type.startswith("("):
            facts = {path: "array"}
            for index, element in enumerate(split(rust_type[1:-1])):
                facts |= self.shape(f"{path}[{index}]", element)
            return facts
        if name == "Option":
            facts = self.shape(path, inner)
            return facts if facts[path] == ANY else facts | {path: f"{facts[path]}|null"}
        if name == "Vec":
            return {path: "array"} | self.shape(f"{path}[]", inner)
        if name in self.structs:
            return {path: "object"} | self.fields(path, self.structs[name], split(inner))
        for pattern, json_type in SCALARS.items():
            if re.fullmatch(pattern, name):
                return {path: json_type}
        raise GenerationError(f"{path}: the JSON of {rust_type} is unknown: add it to {__file__}")

    def fields(self, path: str, struct: Node, arguments: list[str]) -> Facts:
        whole, parameters = serde(struct), split(struct.text_of("type_parameters")[1:-1])
        facts: Facts = {}
        for field in struct.find("field_declaration"):
            own, name = serde(field), field.text_of("name").removeprefix("r#")
            if "rename_all" in whole:
                name = re.sub("_(.)", lambda letter: letter[1].upper(), name)
            rust_type = own.get("with", field.text_of("type"))
            for parameter, argument in zip(parameters, arguments, strict=True):
                rust_type = re.sub(rf"\b{parameter}\b", argument, rust_type)
            subject = f"{path}.{own.get('rename', name)}"
            facts |= self.shape(subject, rust_type)
            for alias in re.findall(r'\balias = "(.*?)"', field.attributes()):
                facts |= self.shape(f"{path}.{alias}", rust_type)
                facts[f"{path}.{alias} @alias"] = subject
            if not rust_type.startswith("Option<") and "default" not in whole | own:
                facts[f"{subject} @required"] = ""
            if "skip_serializing_if" in own:
                facts[subject] += "|absent"
        return facts

    def written(self, path: str, rust_type: str) -> Facts:
        """The shape without the aliases and requirements, which concern only input."""
        facts = self.shape(path, rust_type)
        shown = [name for name in facts if " @" not in name and f"{name} @alias" not in facts]
        return {name: facts[name] for name in shown}


def serde(item: Node) -> dict[str, str]:
    found = serde_arguments(item.attributes())
    if found.keys() - UNDERSTOOD or found.get("rename_all", "camelCase") != "camelCase":
        raise GenerationError(f"{item.path}: cannot interpret {found}: extend {__file__}")
    return found
