# The Hadoop file system forebay:// (docs/clients/hadoop.md). Part of the Makefile.

.PHONY: hadoop-jar hadoop hadoop-engines

HADOOP_JAR := $(CACHE)/hadoop/forebay-hadoop.jar
HADOOP_TESTS = PYTHONPATH=clients/tests FOREBAY_BIN=$(TEST_BIN)/forebay python3 -B clients/hadoop/tests

# Warnings of the compiler are errors. It starts from zero, because checkouts share the directory.
hadoop-jar:
	@scripts/install-deps hadoop
	@rm -rf $(CACHE)/hadoop
	mvn --quiet --batch-mode --file clients/hadoop -Dforebay.build=$(CACHE)/hadoop package
	@echo "$(HADOOP_JAR)"

# Hadoop's contract tests, MapReduce and races of two nodes: make hadoop HADOOP=3.3.4.
HADOOP := 3.5.0
IS_OLDER_HADOOP := $(filter 3.3.%,$(HADOOP))
hadoop: test-build hadoop-jar $(if $(IS_OLDER_HADOOP),tool-older-runtimes)
	$(HADOOP_TESTS)/contracts.py $(HADOOP_JAR) $(HADOOP) $(if $(IS_OLDER_HADOOP),-Djvm=$(OLDER_JAVA)/bin/java)

# Spark with Parquet, Delta Lake, Iceberg and Hive's metastore, on MinIO: make hadoop-engines SPARK=4.0.1 TEST=Engines.test_delta.
SPARK := 3.5.7
hadoop-engines: test-build hadoop-jar
	@scripts/install-deps lint
	scripts/install-stores $(TOOLS)
	clients/hadoop/install-spark $(TOOLS)/spark-$(SPARK) $(SPARK)
	PATH="$(TOOLS)/spark-$(SPARK)/bin:$(OLDER_JAVA)/bin:$$PATH:$(TOOLS)/s3/bin" FOREBAY_JAR=$(HADOOP_JAR) \
	TABLE_FORMATS=$(TOOLS)/spark-$(SPARK)/formats $(HADOOP_TESTS)/engines.py --verbose $(TEST)
