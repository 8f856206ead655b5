"""docs/reference/configuration.md, from the structs that the files are deserialized into."""

import re
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from references.markup import code, link, paragraph, table
from references.sources import GenerationError, run, rust_files

INTRODUCTION = """\
# Configuration files

This page lists the keys of the TOML files that the [commands](commands.md) read with `--config`. On
Kubernetes, the operator and the manifests write these files.

## Files and environment variables

An environment variable overrides the file, and the file overrides the default. The variable of a
key is `FOREBAY_` and the key in upper case, with `__` between a table and its key. A list is
replaced as a whole:

    FOREBAY_MEMORY=1GiB
    FOREBAY_TLS__DIR=/etc/forebay/tls
    FOREBAY_TIERS='[{medium="SSD",dir="/mnt/nvme/forebay",size="500GiB"}]'

- `forebay local` reads these variables only if it has `--config`, and its command line overrides
  both. `forebay-csi` needs no file if the variables set the required keys.
- A configuration file may have 16 MiB. So may any file with keys, tokens or certificates, the
  manifest of a backup, `hdfs-site.xml`, and the output of a `credential_process`.
- An unknown key is an error, in the file and in the environment. But a command ignores the
  variables of other commands and of the operator, so one shell can serve them all.
- `FOREBAY_MASTER` names the cluster for commands such as `forebay fs`. It also overrides `master`
  in the files of `forebay worker`, `fuse` and `gateway`.
- The variables that Kubernetes sets for Services, such as `FOREBAY_MASTER_SERVICE_HOST`, are
  ignored. These are not keys either:
  {not_keys}.
- `FOREBAY_LOG` sets the log filter of every program (default `info`), and `FOREBAY_LOG_FORMAT=json`
  selects JSON instead of text.

## Types

| Type | Values |
|---|---|
| address | `"host:port"` or `"unix:/path/of/socket"` |
| addresses | a list of addresses, or one string with commas between them |
| IP and port | such as `"0.0.0.0:7001"`; no host name |
| size | a number of bytes, or a string with a unit: `"512MiB"`, `"10Gi"`, `"2 GB"` |
| sync policy | `"auto"`, `"never"`, `"always"` or an interval such as `"30s"` |

[Options of under stores](options.md) explains the sync policies and lists the `options` of a mount.
Files are read at the start. Only `forebay worker` also applies changed tier sizes while it runs."""

# The struct of each file, and the command that reads it.
FILES = {
    "LocalConfig": "forebay local",
    "MasterConfig": "forebay master",
    "WorkerConfig": "forebay worker",
    "FuseConfig": "forebay fuse",
    "GatewayConfig": "forebay gateway",
    "NodeConfig": "forebay node",
    "KeeperConfig": "forebay keeper",
    "CsiConfig": "forebay-csi",
}
# Where these structs and the types of their fields are declared.
DECLARED_IN = (
    "csi/src/config.rs",
    "dataplane/cli/src/local/plan.rs",
    "dataplane/config/src/",
    "dataplane/fuse/src/keeper/",
    "dataplane/types/src/",
)
TYPES = {
    "Address": "address",
    "Addresses": "addresses",
    "BTreeMap<String, String>": "table of strings",
    "ByteSize": "size",
    "PathBuf": "path",
    "Sealed": "bytes",
    "SocketAddr": "IP and port",
    "String": "string",
    "SyncPolicy": "sync policy",
    "bool": "boolean",
    "f64": "number",
    "u64": "integer",
    "u8": "integer",
}
ZERO = {"BTreeMap<String, String>": "empty", "bool": "`false`", "u64": "`0`", "u8": "`0`"}

ATTRIBUTES = r"(?P<attributes>(?:^ *(?:///.*|#\[[^\]]*\])\n)*)"
FIELD = re.compile(ATTRIBUTES + r" +(?:pub\S* )?(?P<name>\w+): (?P<type>.+),\n", re.MULTILINE)
VARIANT = re.compile(ATTRIBUTES + r" +(?P<name>\w+)(?P<data>\(.*\))?,\n", re.MULTILINE)


def serde_arguments(attributes: str) -> dict[str, str]:
    """The arguments of `#[serde(…)]`."""
    arguments = " ".join(re.findall(r"#\[serde\(([^\]]*)\)\]", attributes))
    return dict(re.findall(r'(\w+)(?: = "([^"]*)")?', arguments))


@dataclass
class Item:
    """A struct or an enum."""

    name: str
    path: str
    is_struct: bool
    attributes: str
    # The default of its type parameter, by name.
    parameters: dict[str, str]
    body: str

    def members(self) -> list[re.Match[str]]:
        pattern = FIELD if self.is_struct else VARIANT
        if rest := pattern.sub("", self.body).strip():
            raise self.error(f"cannot parse {rest.splitlines()[0]!r}")
        found = pattern.finditer(self.body)
        return [member for member in found if "#[serde(skip)]" not in member["attributes"]]

    def type_of(self, field: re.Match[str]) -> tuple[str, str]:
        """`Option`, `Vec` or nothing, and the type inside."""
        wrapped = re.fullmatch(r"(Option|Vec)<(.+)>", field["type"])
        wrapper, inner = wrapped.groups() if wrapped else ("", field["type"])
        return wrapper, self.parameters.get(inner, inner)

    def serde(self, attributes: str, known: set[str]) -> dict[str, str]:
        """Refuses other arguments than `known`, which may change what a file looks like."""
        found = serde_arguments(attributes)
        if unknown := sorted(found.keys() - known):
            raise self.error(f"cannot interpret #[serde({unknown[0]})]")
        return found

    def error(self, what: str) -> GenerationError:
        return GenerationError(f"{self.path}: {self.name}: {what}")


@dataclass
class Key:
    name: str
    type: str
    default: str
    description: str
    is_list: bool
    # The struct of its value, if that is a table.
    struct: str | None

    def header(self, parent: str) -> str:
        """The TOML header of its table, given that of the table that it is in."""
        name = f"{parent.strip('[]')}.{self.name}".lstrip(".")
        return f"[[{name}]]" if self.is_list else f"[{name}]"


class Schema:
    def __init__(self, files: dict[str, str]) -> None:
        self.files = {path: text for path, text in files.items() if path.startswith(DECLARED_IN)}

    def item(self, name: str) -> Item:
        head = rf"^(?:pub\S* )?(struct|enum) {re.escape(name)}(?:<(\w+) = (\w+)>)? \{{\n"
        pattern = re.compile(ATTRIBUTES + head + r"((?s:.*?))^\}", re.MULTILINE)
        for path, text in self.files.items():
            if name in text and (found := pattern.search(text)):
                attributes, kind, parameter, default, body = found.groups()
                return Item(name, path, kind == "struct", attributes, {parameter: default}, body)
        raise GenerationError(f"unknown type {name}: add it to TYPES or DECLARED_IN in {__file__}")

    def keys(self, name: str) -> list[Key]:
        struct = self.item(name)
        return [self.key(struct, field) for field in struct.members()]

    def key(self, struct: Item, field: re.Match[str]) -> Key:
        # `deserialize_with` only lets the options of mounts go without quotes.
        known = {"default", "skip_serializing_if", "deserialize_with"}
        serde = struct.serde(field["attributes"], known)
        all_default = "default" in struct.serde(
            struct.attributes, {"default", "deny_unknown_fields"}
        )
        if all_default and not re.search(r"derive\(.*\bDefault\b", struct.attributes):
            raise struct.error("cannot interpret a Default that is not derived")
        wrapper, inner = struct.type_of(field)

        nested = None
        if inner in TYPES:
            shown = TYPES[inner]
        elif self.item(inner).is_struct:
            shown, nested = "table", inner
        else:
            shown = code(self.variants(inner))

        description, _, absent = self.description(struct, field).partition(" Absent: ")
        if function := serde.get("default"):
            default = self.returned(struct, function)
        elif wrapper != "Option" and not all_default and "default" not in serde:
            default = "required"
        elif wrapper:
            default = absent.removesuffix(".") or "none"
        elif nested:
            default = "that of each key"
        else:
            default = ZERO.get(inner) or self.default_variant(inner)
        if absent and default != absent.removesuffix("."):
            description += f" Absent: {absent}"
        is_list = wrapper == "Vec"
        if is_list:
            shown = f"list of {shown}{'es' if shown.endswith('s') else 's'}"
        return Key(field["name"], shown, default, description, is_list, nested)

    def description(self, struct: Item, field: re.Match[str]) -> str:
        text = " ".join(re.findall(r"^ */// (.*)", field["attributes"], re.MULTILINE))
        if not text:
            raise struct.error(f"{field['name']} has no doc comment: add one")
        if same := re.fullmatch(r"As \[`(\w+)::(\w+)`\]\.", text):
            other = self.item(same[1])
            for candidate in other.members():
                if candidate["name"] == same[2]:
                    return self.description(other, candidate)
        if "[`" in text:
            raise struct.error(f"{field['name']} links to Rust code: name what users write instead")
        return text

    def variants(self, name: str) -> list[str]:
        enum = self.item(name)
        case = enum.serde(enum.attributes, {"rename_all"}).get("rename_all")
        names = []
        for variant in enum.members():
            enum.serde(variant["attributes"], {"alias"})
            if variant["data"] or case not in ("UPPERCASE", "kebab-case"):
                raise enum.error(f"cannot tell how {variant['name']} is written")
            kebab = re.sub(r"(?<=.)(?=[A-Z])", "-", variant["name"]).lower()
            names.append(kebab if case == "kebab-case" else variant["name"].upper())
        return names

    def default_variant(self, name: str) -> str:
        enum = self.item(name)
        for index, variant in enumerate(enum.members()):
            if "#[default]" in variant["attributes"]:
                # The enums in TYPES have a parser of their own, which takes lower case.
                text = variant["name"].lower() if name in TYPES else self.variants(name)[index]
                return f"`{text}`"
        raise enum.error("cannot tell its default")

    def returned(self, struct: Item, function: str) -> str:
        found = re.search(rf"fn {function}\(\) -> \w+ \{{\s*(.*)\s*\}}", self.files[struct.path])
        value = found[1] if found else ""
        if size := re.fullmatch(r"ByteSize\((\d+) << ([123])0\)", value):
            return f"`{size[1]}{'KMG'[int(size[2]) - 1]}iB`"
        if literal := re.fullmatch(r'(true|false|[\d._]+)|"([^"\\]*)"\.into\(\)', value):
            return f"`{literal[1].replace('_', '') if literal[1] else literal[2]}`"
        raise struct.error(f"cannot evaluate the default {function}()")


def tables(schema: Schema, struct: str, header: str = "") -> Iterator[tuple[str, list[Key]]]:
    """The keys of a struct and of the tables in it, each with its TOML header."""
    keys = schema.keys(struct)
    yield header, keys
    for key in keys:
        if key.struct:
            yield from tables(schema, key.struct, key.header(header))


def compare(programs: Path, command: str, header: str, keys: list[Key]) -> None:
    """Compares the keys with those that the program suggests instead of an unknown one."""
    with tempfile.NamedTemporaryFile("w", suffix=".toml") as file:
        print(f"{header}\nno_such_key = 1", file=file, flush=True)
        message = run(programs, [*command.split(), "--config", file.name]).stderr.strip()
    names = ", ".join(key.name for key in keys)
    if not message.endswith(f"unknown key: remove it, or use one of {names}"):
        raise GenerationError(
            f"the sources give `{command}` the keys {names}, but it says {message!r}: rebuild it"
        )


def page(programs: Path) -> Iterator[str]:
    files = rust_files()
    for path, text in files.items():
        loaded = re.findall(r"let (?:mut )?\w+: (\w+) =[^;]*?config::load\(", text)
        if len(loaded) != text.count("config::load(") or not FILES.keys() >= set(loaded):
            raise GenerationError(f"{path} loads an unknown file: add it to FILES in {__file__}")
    not_keys = re.search(
        r"const NOT_KEYS.*= \[([^\]]*)\]", files["dataplane/service/src/config.rs"]
    )
    if not not_keys:
        raise GenerationError("dataplane/service/src/config.rs: cannot find NOT_KEYS")
    names = code(re.findall(r'"(\w+)"', not_keys[1]))
    yield INTRODUCTION.replace("  {not_keys}.", paragraph(f"{names}.", indent="  "))

    schema = Schema(files)
    nested: dict[str, list[Key]] = {}
    top: set[str] = set()
    for struct, command in FILES.items():
        for header, keys in tables(schema, struct):
            compare(programs, command, header, keys)
            if not header:
                top.update(key.name for key in keys)
                yield f"## `{command}`"
                yield describe(header, keys)
            elif nested.setdefault(header, keys) != keys:
                raise GenerationError(f"{header} has different keys in different files")
    compare_all_keys(files["dataplane/service/src/config.rs"], top)
    yield "## Tables"
    for header, keys in nested.items():
        yield f"### `{header}`"
        yield describe(header, keys)


def compare_all_keys(source: str, keys: set[str]) -> None:
    listed = "".join(re.findall(r'const ALL_KEYS: &str = "([^"]*)"', source))
    if differing := sorted(keys ^ set(re.findall(r"\w+", listed))):
        raise GenerationError(f"dataplane/service/src/config.rs: correct {differing} in ALL_KEYS")


def describe(header: str, keys: list[Key]) -> str:
    rows = []
    for key in keys:
        shown = link(key.type, key.header(header)) if key.struct else key.type
        rows.append((f"`{key.name}`", shown, key.default, key.description))
    return table(["Key", "Type", "Default", "Description"], rows)
