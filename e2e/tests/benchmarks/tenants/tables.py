"""The tenants' Iceberg tables, their writer, and the right answer for each version."""

import itertools
from collections import Counter
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from lake import client, new_bucket
from lists import iceberg_properties
from pyiceberg.catalog.sql import SqlCatalog
from warehouse import Warehouse

COLUMNS = 100
HOT_COLUMNS = 3
GROUPS = 8
QUERY = f"SELECT c10 % {GROUPS}, count(*), sum(c40), sum(c70) FROM iceberg_scan('{{}}') GROUP BY 1"
# A column has 64 KiB in one piece.
ROW_GROUP_ROWS = 8192
SPARE_CONTENTS = 5

# The cells of the query's result, by group and column.
Answer = Counter[tuple[int, int]]


def answer_of(rows: list[tuple[int, ...]]) -> Answer:
    return Counter({(row[0], n): cell for row in rows for n, cell in enumerate(row[1:])})


@dataclass(frozen=True)
class Version:
    metadata: str
    keys: list[str]
    answer: Answer


class Tables:
    """`current` stands for the catalog, from which a query gets the location of the metadata.

    Data files are copies of a few objects, so that a refresh takes little processor time from the
    queries. Successive versions of a table have different answers.
    """

    def __init__(self, warehouse: Warehouse, tenants: int, files: int, row_groups: int) -> None:
        self._route = warehouse.direct
        self._store = client(self._route.service)
        self._files = files
        self._contents = new_bucket(self._store)
        self._answers = [self._generate(n, row_groups) for n in range(files + SPARE_CONTENTS)]
        self.file_bytes = self._store.head_object(Bucket=self._contents, Key="0")["ContentLength"]
        self._numbers = [itertools.count() for _ in range(tenants)]
        self._replaced: list[str] = []
        uri = f"sqlite:///{warehouse.bed.directory('catalog')}/catalog"
        catalog = SqlCatalog("lake", uri=uri, **iceberg_properties(self._route.service))
        catalog.create_namespace("tenants")
        schema = pa.schema({f"c{n}": pa.int64() for n in range(COLUMNS)})
        self._tables = [
            catalog.create_table(f"tenants.t{n}", schema, self._route.url(f"t{n}"))
            for n in range(tenants)
        ]
        self.current = [self.write(tenant) for tenant in range(tenants)]

    def write(self, tenant: int) -> Version:
        """Replaces all rows of a table. Queries do not know the new version before `publish`."""
        number = next(self._numbers[tenant])
        keys = [f"t{tenant}/data/{number}-{n}.parquet" for n in range(self._files)]
        answer = Answer()
        for n, key in enumerate(keys):
            content = (tenant + number + n) % len(self._answers)
            source = {"Bucket": self._contents, "Key": str(content)}
            self._store.copy_object(CopySource=source, Bucket=self._route.root, Key=key)
            answer.update(self._answers[content])
        table = self._tables[tenant]
        with table.transaction() as transaction:
            if number:
                transaction.delete("true")
            transaction.add_files(list(map(self._route.url, keys)), check_duplicate_files=False)
        return Version(table.metadata_location, keys, answer)

    def publish(self, tenant: int, version: Version) -> None:
        self._replaced += self.current[tenant].keys
        self.current[tenant] = version

    def delete_replaced(self) -> None:
        """No query may be running."""
        while self._replaced:
            self._store.delete_object(Bucket=self._route.root, Key=self._replaced.pop())

    def _generate(self, number: int, row_groups: int) -> Answer:
        shape = COLUMNS, row_groups * ROW_GROUP_ROWS
        values = np.random.default_rng(number).integers(0, 1 << 40, shape)
        sink = pa.BufferOutputStream()
        table = pa.table({f"c{n}": column for n, column in enumerate(values)})
        pq.write_table(table, sink, ROW_GROUP_ROWS, use_dictionary=False, compression="none")
        body = sink.getvalue().to_pybytes()
        self._store.put_object(Bucket=self._contents, Key=str(number), Body=body)
        groups = [values[:, values[10] % GROUPS == group] for group in range(GROUPS)]
        return answer_of(
            [
                (group, rows.shape[1], int(rows[40].sum()), int(rows[70].sum()))
                for group, rows in enumerate(groups)
            ]
        )
