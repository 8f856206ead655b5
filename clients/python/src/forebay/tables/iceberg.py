"""The data and delete files of an Iceberg table's current snapshot."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

from pyiceberg.catalog import load_catalog
from pyiceberg.expressions import AlwaysTrue, parser
from pyiceberg.expressions.visitors import bind
from pyiceberg.manifest import DataFileContent, ManifestEntry
from pyiceberg.table import ManifestGroupPlanner, StaticTable, Table
from pyiceberg.table.delete_file_index import DeleteFileIndex

from .errors import explained


def files(
    name: str, where: str | None, options: Mapping[str, str], catalog: str | None
) -> set[str]:
    with explained(f"open the Iceberg table {name}", "check its name, --catalog and --option"):
        table = _open(name, options, catalog)
    with explained(f"filter {name} by {where!r}", "correct --where"):
        row_filter = parser.parse(where) if where else AlwaysTrue()
        # Planning would find an unknown column only if the table has files.
        bind(table.schema(), row_filter, case_sensitive=True)
    snapshot = table.current_snapshot()
    if snapshot is None:
        return set()
    with explained(f"read the manifests of {name}", "check --option and the store's credentials"):
        # `Table.scan` refuses a table with equality deletes, because it could not apply them.
        planner = ManifestGroupPlanner(table.metadata, table.io, row_filter)
        entries = list(chain(*planner.plan_manifest_entries(snapshot.manifests(table.io))))
    data = _having(DataFileContent.DATA, entries)
    return {
        *(entry.data_file.file_path for entry in data),
        *_position_deletes(data, _having(DataFileContent.POSITION_DELETES, entries)),
        *_equality_deletes(data, _having(DataFileContent.EQUALITY_DELETES, entries), table),
    }


def _open(name: str, options: Mapping[str, str], catalog: str | None) -> Table:
    if "/" in name or name.endswith(".metadata.json"):
        return StaticTable.from_metadata(name, dict(options))
    try:
        found = load_catalog(catalog, **options)
    except ValueError as error:
        # PyIceberg names the flag of its own command.
        raise ValueError(str(error).replace("--uri", "--option uri=URI")) from error
    return found.load_table(name)


def _having(content: DataFileContent, entries: Sequence[ManifestEntry]) -> list[ManifestEntry]:
    return [entry for entry in entries if entry.data_file.content == content]


def _position_deletes(
    data: Sequence[ManifestEntry], deletes: Sequence[ManifestEntry]
) -> Iterator[str]:
    """Deletion vectors are position deletes, too."""
    index = DeleteFileIndex()
    for entry in deletes:
        index.add_delete_file(entry, entry.data_file.partition)
    for entry in data:
        file = entry.data_file
        for delete in index.for_data_file(_sequence_number(entry), file, file.partition):
            yield delete.file_path


def _equality_deletes(
    data: Sequence[ManifestEntry], deletes: Sequence[ManifestEntry], table: Table
) -> Iterator[str]:
    """Each applies to the older data files of its partition, or of all if it has no partition."""
    oldest: dict[object, int] = {}
    for entry in sorted(data, key=_sequence_number):
        oldest.setdefault(None, _sequence_number(entry))
        oldest.setdefault(_partition(entry), _sequence_number(entry))
    specs = table.specs()
    for entry in deletes:
        scope = None if specs[entry.data_file.spec_id].is_unpartitioned() else _partition(entry)
        if scope in oldest and oldest[scope] < _sequence_number(entry):
            yield entry.data_file.file_path


def _partition(entry: ManifestEntry) -> object:
    return entry.data_file.spec_id, entry.data_file.partition


def _sequence_number(entry: ManifestEntry) -> int:
    """Version 1 of the format has none."""
    return int(entry.sequence_number or 0)
