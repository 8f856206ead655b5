"""A standalone Hive Metastore on Derby, with the settings of docs/reference/engines.md."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager

from daemons import until
from hive_metastore.ThriftHiveMetastore import Client
from lake import recipes
from spark import SHORT_JOB
from testbed import Service, Testbed
from thrift.protocol.TBinaryProtocol import TBinaryProtocol
from thrift.transport.TSocket import TSocket
from thrift.transport.TTransport import TBufferedTransport, TTransportException

RECIPES = "reference/engines.md"


class Metastore:
    def __init__(self, bed: Testbed, service: Service, warehouse: str) -> None:
        directory = bed.directory("metastore")
        self._port = bed.reserve_port()
        self.uri = f"thrift://127.0.0.1:{self._port}"
        (core_site,) = recipes("xml", RECIPES)
        (directory / "core-site.xml").write_text(core_site)
        settings = {
            "metastore.warehouse.dir": warehouse,
            "metastore.schema.verification": "false",
            "datanucleus.schema.autoCreateAll": "true",
            # The defaults of these two are classes of Hive's query engine.
            "metastore.expression.proxy": (
                "org.apache.hadoop.hive.metastore.DefaultPartitionExpressionProxy"
            ),
            "metastore.task.threads.always": (
                "org.apache.hadoop.hive.metastore.events.EventCleanerTask"
            ),
        }
        properties = "".join(
            f"<property><name>{name}</name><value>{value}</value></property>"
            for name, value in settings.items()
        )
        (directory / "metastore-site.xml").write_text(
            f"<configuration>{properties}</configuration>"
        )
        java = ["env", f"--chdir={directory}", os.environ["JAVA_8"], "-Xmx512m", SHORT_JOB]
        java += [f"-Djava.io.tmpdir={directory}", "-cp", f".:{os.environ['METASTORE']}/*"]
        main = "org.apache.hadoop.hive.metastore.HiveMetaStore"
        command = [*java, main, "-v", "-p", str(self._port)]
        server = bed.start(command, "Starting hive metastore on port", **service.variables)

        def answers() -> bool:
            assert server.process.poll() is None, "the metastore has ended"
            try:
                with self.client() as client:
                    return "default" in client.get_all_databases()
            except TTransportException:
                return False

        until(answers, "the metastore answers", seconds=300, interval=0.5)

    @contextmanager
    def client(self) -> Iterator[Client]:
        with closing(TBufferedTransport(TSocket("127.0.0.1", self._port))) as transport:
            transport.open()
            yield Client(TBinaryProtocol(transport))
