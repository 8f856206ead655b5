"""Lists the files that queries on a table need, for `forebay fs load --files-from` and for
`fileList` of a WarmupPolicy."""

import argparse
import logging
import sys
from typing import NoReturn

from . import locations, output
from .errors import TableError

_NAME = "forebay.tables"


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{_NAME}: {message}; see `{self.prog} --help`\n")


def _option(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not key or not equals:
        # The text may be a secret.
        raise argparse.ArgumentTypeError("write it as KEY=VALUE")
    return key, value


def _parser() -> argparse.ArgumentParser:
    parser = _Parser(prog=f"python -m {_NAME}", description=__doc__)
    commands = parser.add_subparsers(dest="format", required=True, metavar="FORMAT")

    def command(name: str, summary: str, table: str, option: str) -> argparse.ArgumentParser:
        add = commands.add_parser(name, help=summary, description=f"Lists {summary}.")
        add.add_argument("table", metavar="TABLE", help=table)
        add.add_argument(
            "--where",
            metavar="FILTER",
            help="only files that may have such rows: \"day >= '2026-10-01'\" [default: all]",
        )
        add.add_argument(
            "--output",
            metavar="LIST",
            help="path, forebay:// or s3:// URL of the list to replace [default: standard output]",
        )
        add.add_argument(
            "--relative-to",
            metavar="PREFIX",
            help="write paths relative to this URI or directory [default: full URIs]",
        )
        add.add_argument(
            "--option",
            metavar="KEY=VALUE",
            type=_option,
            action="append",
            default=[],
            help=f"{option}; repeatable",
        )
        return add

    iceberg = command(
        "iceberg",
        "the data and delete files of an Iceberg table's current snapshot",
        "NAMESPACE.TABLE, a *.metadata.json file, or a directory with metadata/version-hint.text",
        "property of PyIceberg's catalog, such as uri or s3.endpoint",
    )
    iceberg.add_argument(
        "--catalog",
        metavar="NAME",
        help="catalog in PyIceberg's configuration [default: its default catalog]",
    )
    command(
        "delta",
        "the data files and deletion vectors of a Delta table's current version",
        "URI or directory of the table",
        "storage option of deltalake, such as aws_endpoint_url",
    )
    hive = command(
        "hive",
        "the files in the partitions of a table in a Hive Metastore",
        "DATABASE.TABLE",
        "property of PyIceberg for the store, such as s3.endpoint",
    )
    hive.add_argument("--metastore", metavar="URI", required=True, help="thrift://HOST:PORT")
    return parser


def _files(arguments: argparse.Namespace) -> set[str]:
    options = dict(arguments.option)
    try:
        if arguments.format == "iceberg":
            from . import iceberg

            return iceberg.files(arguments.table, arguments.where, options, arguments.catalog)
        if arguments.format == "delta":
            from . import delta

            return delta.files(arguments.table, arguments.where, options)
        from . import hive

        return hive.files(arguments.table, arguments.where, options, arguments.metastore)
    except ImportError as error:
        command = f"pip install './clients/python[{arguments.format}]'"
        raise TableError(f"{error}; in a checkout of Forebay, run {command}") from error


def _run(arguments: argparse.Namespace) -> None:
    lines = locations.lines(_files(arguments), arguments.relative_to)
    content = "".join(f"{line}\n" for line in lines).encode()
    if arguments.output is None:
        output.show(content)
    else:
        outcome = "written" if output.replace(arguments.output, content) else "unchanged"
        print(f"{arguments.output}: {len(lines)} files, {outcome}")


def main() -> None:
    arguments = _parser().parse_args()
    # The libraries log a traceback for errors that they also raise.
    warnings = logging.StreamHandler()
    warnings.addFilter(logging.Filter(_NAME))
    logging.basicConfig(format=f"{_NAME}: warning: %(message)s", handlers=[warnings])
    try:
        _run(arguments)
    except TableError as error:
        sys.exit(f"{_NAME}: {error}")
    except KeyboardInterrupt:
        sys.exit(f"{_NAME}: interrupted")


if __name__ == "__main__":
    main()
