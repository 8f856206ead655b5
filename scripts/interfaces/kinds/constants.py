"""Interfaces that are literals in the Rust sources."""

import re
from collections.abc import Iterator

from interfaces.facts import Facts, Kind, moved, unchanged, widened
from interfaces.tree import Tree

# The files whose constants of type u8 or &[u8] start the keys of a database.
TAGS = {
    "cache-index": "dataplane/cache/src/index/mod.rs",
    "journal": "dataplane/consensus/src/log.rs",
    "metadata": "dataplane/meta/src/table/schema.rs",
}
ERROR_CODES = "dataplane/types/src/error.rs"
# The folders of docs/ that are not for users.
INTERNAL = ("decisions", "internals")
OUR_NAME = r"FOREBAY_\w+|forebay\.io/[\w-]+"


def sources(tree: Tree, folder: str) -> str:
    return "\n".join(text for path, text in tree.rust.items() if path.startswith(folder))


def volumes(tree: Tree) -> Facts:
    text = sources(tree, "csi/")
    strings = dict(re.findall(r'const (\w+): &str = "(.*)";', text))
    facts = {f"driver {strings.get('DRIVER')}": "", "attribute": ""}
    for arms in re.findall(r"in attributes \{\s*match key.as_str\(\) \{(.*?)\n +_ ", text, re.S):
        for pattern in re.findall(r'^ +((?:"\w+"|[A-Z_]+| \| )+) (?:if|=>)', arms, re.MULTILINE):
            for key in pattern.split(" | "):
                facts["attribute " + strings.get(key, key.strip('"'))] = ""
    required = re.findall(r'missing\("(\w+)"\)', text)
    facts |= {f"attribute {key} @required": "" for key in required}
    return facts | {f"mount option {flag}": "" for flag in re.findall(r'\w = "(\w+)" =>', text)}


def routes(tree: Tree) -> Facts:
    found = re.findall(r'\.route\(\s*"(/[^"]*)",\s*(\w+)\(', sources(tree, ""))
    return {f"{method.upper()} {path}": "" for path, method in found}


def calls(tree: Tree) -> Facts:
    """The extended attributes and ioctls of a mount."""
    names = re.findall(r'const \w+: \S+ = b?"(user\.[\w.]+)"', sources(tree, "dataplane/"))
    facts = {f"xattr {name}": "" for name in names}
    for text in tree.rust.values():
        # Ours have a letter; those of the kernel have the number 229.
        for direction, argument, code in re.findall(r"opcode::(\w+)::<(.*)>(\(b'.*\));", text):
            numbers: dict[str, str] = dict(re.findall(r"const (\w+): usize = (.*);", text))
            for name, number in numbers.items():
                argument = re.sub(rf"\b{name}\b", number, argument)
            facts[f"ioctl {code}"] = f"{direction} {argument}"
    return facts


def documented_names(tree: Tree) -> Facts:
    """The environment variables, labels and annotations that the code uses and a page names."""
    paths = [path for path in tree.root.glob("docs/**/*.md") if path.parent.name not in INTERNAL]
    pages = "\n".join(path.read_text("utf-8") for path in paths)
    used = re.findall(rf'(?:&str = |env::var(?:_os)?\()"({OUR_NAME})"', sources(tree, ""))
    return dict.fromkeys(sorted(set(used) & set(re.findall(OUR_NAME, pages))), "")


def literal_names(_old: Facts, _new: Facts, tree: Tree) -> Facts:
    """A name that still works need not stay documented."""
    return dict.fromkeys(re.findall(f'"({OUR_NAME})"', sources(tree, "")), "")


def tags(tree: Tree) -> Facts:
    constant = re.compile(r"const (\w+): (?:u8|&\[u8\]) = (\S+);")
    codes = re.findall(r"^    (\w+) = (\d+),$", tree.rust.get(ERROR_CODES, ""), re.MULTILINE)
    return {f"error-code {number}": name for name, number in codes} | {
        f"{space} {value}": name
        for space, path in TAGS.items()
        for name, value in constant.findall(tree.rust.get(path, ""))
    }


def retagged(old: Facts, new: Facts) -> Iterator[str]:
    def names(facts: Facts, space: str) -> dict[str, str]:
        return {tag.split()[1]: name for tag, name in facts.items() if tag.split()[0] == space}

    for space in sorted({tag.split()[0] for tag in old}):
        yield from (f"{space} {what}" for what in moved(names(old, space), names(new, space)))


CSI = Kind("csi", volumes, widened, "restore it in csi/src")
HTTP = Kind("http", routes, unchanged, "serve the route again")
FUSE = Kind("fuse", calls, unchanged, "restore it in dataplane")
NAME = Kind("name", documented_names, unchanged, "support it again", literal_names)
TAG = Kind("tag", tags, retagged, "restore its number, or its path in constants.py")
