"""The files in those partitions of a Hive table that its metastore selects."""

import functools
import logging
import re
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

# PyIceberg ships the metastore's generated client.
from hive_metastore.ThriftHiveMetastore import Client
from hive_metastore.ttypes import GetTableRequest, Table
from pyarrow.fs import FileSelector
from pyiceberg.io.pyarrow import PyArrowFileIO
from thrift.protocol.TBinaryProtocol import TBinaryProtocolAccelerated
from thrift.transport.TSocket import TSocket
from thrift.transport.TTransport import TBufferedTransport

from .errors import TableError, explained
from .locations import canonical

_DEFAULT_PORT = 9083
_TIMEOUT_MS = 300_000
_CONCURRENT_LISTINGS = 16
_ALL_PARTITIONS = -1
_AZURE_AUTHORITY = re.compile(r"([^@]+)@([^.]+)\.(?:blob|dfs)\..+")

_log = logging.getLogger(__name__)


def files(name: str, where: str | None, options: Mapping[str, str], metastore: str) -> set[str]:
    directories = _directories(name, where, metastore)

    @functools.cache
    def io_of(account: str | None) -> PyArrowFileIO:
        return PyArrowFileIO({**options, **({"adls.account-name": account} if account else {})})

    with ThreadPoolExecutor(_CONCURRENT_LISTINGS) as pool:
        listings = list(pool.map(lambda directory: _list(io_of, directory), directories))
    empty = [one for one, listing in zip(directories, listings, strict=True) if not listing]
    if empty:
        _log.warning(
            "no files in %d of %d locations, such as %s", len(empty), len(listings), empty[0]
        )
    return {file for listing in listings for file in listing}


def _directories(name: str, where: str | None, metastore: str) -> list[str]:
    database, _, table_name = name.partition(".")
    if not database or not table_name:
        raise TableError(f"the table {name!r} has no database; write DATABASE.TABLE")
    with closing(_connect(metastore)) as transport:
        client = Client(TBinaryProtocolAccelerated(transport))
        with explained(f"find {name} in {metastore}", "check the name and --metastore"):
            table = client.get_table_req(GetTableRequest(database, table_name)).table
        _require_plain(name, table)
        if not table.partitionKeys:
            if where:
                raise TableError(f"cannot filter {name}: it has no partitions; remove --where")
            return [table.sd.location]
        keys = ", ".join(key.name for key in table.partitionKeys)
        with explained(f"filter {name} by {where!r}", f"--where can compare only {keys}"):
            partitions = client.get_partitions_by_filter(
                database, table_name, where or "", _ALL_PARTITIONS
            )
    return [partition.sd.location for partition in partitions]


def _connect(metastore: str) -> TBufferedTransport:
    with explained(f"connect to {metastore}", "give --metastore as thrift://HOST:PORT"):
        address = urlsplit(metastore)
        if address.scheme != "thrift" or not address.hostname:
            raise ValueError("this is no address of a metastore")
        socket = TSocket(address.hostname, address.port or _DEFAULT_PORT)
    socket.setTimeout(_TIMEOUT_MS)
    transport = TBufferedTransport(socket)
    with explained(f"connect to {metastore}", "check that the metastore runs there"):
        transport.open()
    return transport


def _require_plain(name: str, table: Table) -> None:
    """The directory of a table with snapshots also has the files of its past."""
    parameters = table.parameters or {}
    for key in "table_type", "spark.sql.sources.provider":
        kind = parameters.get(key, "").lower()
        if kind in ("iceberg", "delta"):
            raise TableError(f"{name} is a table of {kind.title()}; use the command `{kind}`")
    if not table.sd or not table.sd.location:
        raise TableError(f"{name} has no location; if it is a view, name one of its tables")


def _list(io_of: Callable[[str | None], PyArrowFileIO], location: str) -> list[str]:
    directory = canonical(location).rstrip("/")
    scheme, _, rest = directory.partition("://")
    authority, slash, path = rest.partition("/")
    # PyIceberg would take all of `CONTAINER@ACCOUNT.dfs.core.windows.net` for the container.
    azure = _AZURE_AUTHORITY.fullmatch(authority)
    authority, account = azure.groups() if azure else (authority, None)
    with explained(f"list {location}", "check --option and the store's credentials"):
        io = io_of(account)
        # PyIceberg parses a URL, so it would cut the path at a `?` or `#`.
        scheme, authority, root = io.parse_location(f"{scheme}://{authority}/", io.properties)
        base = f"{root.rstrip('/')}{slash}{path}"
        selector = FileSelector(base, allow_not_found=True, recursive=True)
        found = io.fs_by_scheme(scheme, authority).get_file_info(selector)
    names = (info.path.removeprefix(base) for info in found if info.is_file)
    # Engines skip these, such as `_SUCCESS` and `.hive-staging`.
    return [f"{directory}{name}" for name in names if "/_" not in name and "/." not in name]
