# Real clients of the S3 gateway (docs/clients/engines.md). Part of the Makefile.

.PHONY: s3-clients s3a test-s3 test-s3-spark test-s3-trino

S3_SPARK := $(TOOLS)/spark-4.0.1
# Spark's directory comes first, because its jobs need the Python that has PySpark.
S3_PYTHON = PATH="$(S3_SPARK)/bin:$(TOOLS)/s3-clients/bin:$$PATH:/usr/sbin" \
	PYTHONPATH=clients/tests:clients/s3/tests:clients/python/src:e2e/tests/benchmarks \
	S3A=$(TOOLS)/s3a/jars TABLE_FORMATS=$(S3_SPARK)/formats TRINO_HOME=$(TOOLS)/trino $(TOOLS)/s3-clients/bin/python
S3_PYTEST = FOREBAY_BIN=$(TEST_BIN)/forebay $(S3_PYTHON) $(PYTEST)

s3-clients:
	@clients/s3/install $(TOOLS) clients

s3a:
	@scripts/install-deps hadoop
	@clients/hadoop/install-spark $(S3_SPARK) 4.0.1
	@clients/s3/install $(TOOLS) s3a

# Python libraries and command-line clients, with MinIO as the under store. TEST=name selects tests.
test-s3: test-build s3-clients rclone
	@clients/s3/install $(TOOLS) commands
	$(S3_PYTEST) clients/s3/tests --ignore clients/s3/tests/engines

# Spark with S3A: Parquet, the magic committer, Delta Lake and Iceberg.
test-s3-spark: test-build s3-clients s3a
	$(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_spark.py

# Trino with its connectors for Hive and Iceberg.
test-s3-trino: test-build s3-clients
	@scripts/install-deps hadoop
	@clients/s3/install $(TOOLS) trino
	$(S3_PYTEST) --timeout=1800 clients/s3/tests/engines/test_trino.py
