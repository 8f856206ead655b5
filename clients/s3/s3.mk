# Real clients of the S3 gateway (docs/clients/engines.md). Part of the Makefile.

.PHONY: test-s3

S3_SPARK := $(TOOLS)/spark-4.0.1
# Spark's directory comes first, because its jobs need the Python that has PySpark.
S3_PYTHON = PATH="$(S3_SPARK)/bin:$(OLDER_JAVA)/bin:$(TOOLS)/s3-clients/bin:$$PATH:/usr/sbin" \
	PYTHONPATH=clients/tests:clients/s3/tests:clients/python/src:e2e/tests/benchmarks \
	S3A=$(TOOLS)/s3a/jars TABLE_FORMATS=$(S3_SPARK)/formats TRINO_HOME=$(TOOLS)/trino PRESTO=$(TOOLS)/presto \
	METASTORE=$(TOOLS)/metastore/jars JAVA_8=$(TOOLS)/java-8/bin/java EXAMPLES=$(TOOLS)/examples/jars \
	$(TOOLS)/s3-clients/bin/python
S3_PYTEST = FOREBAY_BIN=$(TEST_BIN)/forebay $(S3_PYTHON) $(PYTEST)

tool.s3-clients = clients/s3/install $(TOOLS) clients
tool.s3-commands = clients/s3/install $(TOOLS) commands
tool.s3-peers = clients/s3/install $(TOOLS) peers
tool.tpcds = clients/s3/install $(TOOLS) tpcds

define tool.s3a
scripts/install-deps hadoop
clients/hadoop/install-spark $(S3_SPARK) 4.0.1
clients/s3/install $(TOOLS) s3a
endef

define tool.trino
scripts/install-deps hadoop
clients/s3/install $(TOOLS) trino
endef

define tool.presto
scripts/install-deps hadoop
clients/s3/install $(TOOLS) metastore
clients/s3/install $(TOOLS) presto
endef

define tool.examples
scripts/install-deps hadoop
clients/s3/install $(TOOLS) examples
endef

# Clients on the gateway, with MinIO as the under store: make test-s3 ENGINE=spark.
# TEST=name selects tests.
ENGINE := none

# Python libraries and command-line clients.
test-s3.none.needs = test-build tool-s3-clients tool-rclone tool-s3-commands
test-s3.none.run = $(S3_PYTEST) clients/s3/tests --ignore clients/s3/tests/engines

# Spark with S3A: Parquet, the magic committer, Delta Lake and Iceberg. Also the lists of tables with deletes.
test-s3.spark.needs = test-build tool-s3-clients tool-s3a
test-s3.spark.run = $(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_spark.py clients/s3/tests/engines/test_spark_lists.py

# Trino with its connectors for Hive and Iceberg.
test-s3.trino.needs = test-build tool-s3-clients tool-trino
test-s3.trino.run = $(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_trino.py

# Presto and a standalone Hive Metastore, and the lists that forebay.tables makes from that.
test-s3.presto.needs = test-build tool-s3-clients tool-presto
test-s3.presto.run = $(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_presto.py clients/s3/tests/engines/test_hive_lists.py

# WordCount and TeraSort of Hadoop's examples, on the jar and with S3A.
test-s3.mapreduce.needs = test-build tool-s3-clients tool-examples hadoop-jar
test-s3.mapreduce.run = FOREBAY_JAR=$(HADOOP_JAR) $(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_mapreduce.py

$(if $(test-s3.$(ENGINE).run),,$(error ENGINE is '$(ENGINE)': use none, spark, trino, presto or mapreduce))
test-s3: $(test-s3.$(ENGINE).needs)
	$(test-s3.$(ENGINE).run)
