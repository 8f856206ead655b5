"""The data files and deletion vectors of a Delta table's current version."""

import uuid
from collections.abc import Iterator, Mapping
from urllib.parse import unquote, urlsplit

from deltalake import DeltaTable

from .errors import explained
from .locations import canonical

# The alphabet of ZeroMQ's base 85, in which the log has the UUID of a deletion vector's file.
_Z85 = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
_UUID_LENGTH = 20


def files(location: str, where: str | None, options: Mapping[str, str]) -> set[str]:
    advice = "check its location, --option and the store's credentials"
    with explained(f"open the Delta table {location}", advice):
        table = DeltaTable(location, storage_options=dict(options))
        vectors = dict(_deletion_vectors(table))
    with explained(f"filter {location} by {where!r}", "correct --where"):
        data = set(map(canonical, table.file_uris(file_pruning_predicate=where or None)))
    return data | {vectors[file] for file in data if file in vectors}


def _deletion_vectors(table: DeltaTable) -> Iterator[tuple[str, str]]:
    """Yields each data file whose vector is in a file, with that file."""
    if "deletionVectors" not in (table.protocol().reader_features or ()):
        return
    root = unquote(table.table_uri).rstrip("/")
    actions = table.get_add_actions()
    paths = actions.column("path").to_pylist()
    for path, vector in zip(paths, actions.column("deletion_vector").to_pylist(), strict=True):
        match vector:
            case {"storageType": "u", "pathOrInlineDv": name}:
                yield _resolve(root, path), canonical(f"{root}/{_vector_path(name)}")
            case {"storageType": "p", "pathOrInlineDv": uri}:
                yield _resolve(root, path), _resolve(root, uri)


def _resolve(root: str, path: str) -> str:
    """A path of the log is percent-encoded, and either absolute or relative to the table."""
    return canonical(unquote(path) if urlsplit(path).scheme else f"{root}/{unquote(path)}")


def _vector_path(name: str) -> str:
    """`name` is an optional directory, followed by a UUID."""
    directory = name[:-_UUID_LENGTH]
    digits = [_Z85.index(character) for character in name[-_UUID_LENGTH:]]
    number = 0
    for start in range(0, _UUID_LENGTH, 5):
        word = sum(digit * 85 ** (4 - n) for n, digit in enumerate(digits[start : start + 5]))
        number = number << 32 | word
    file = f"deletion_vector_{uuid.UUID(int=number)}.bin"
    return f"{directory}/{file}" if directory else file
