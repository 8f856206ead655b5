# Measurements and long runs (e2e/bench/README.md). Part of the Makefile.
#
# The line `#: NAME  TEXT` declares the benchmark WHAT=NAME. `make bench` makes the targets in
# bench.NAME.needs, and then runs the commands in bench.NAME.run.

LIST_BENCHMARKS := sed -n 's/^\#: /  /p' e2e/bench/benchmarks.mk
BENCHMARKS := $(shell $(LIST_BENCHMARKS) | awk '{print $$1}')
UNKNOWN_BENCHMARKS := $(filter-out list $(BENCHMARKS),$(WHAT))

.PHONY: bench bench-build bench-this-tree test-against

define bench.list.run
@echo 'make bench WHAT=NAME [AGAINST=$(LAST_RELEASE)] [PROGRAM=/path/to/forebay] [BENCH="ARGUMENTS"]'
@$(LIST_BENCHMARKS)
@echo 'Without WHAT, it runs gateway and local. See e2e/bench/README.md.'
@$(if $(UNKNOWN_BENCHMARKS),echo "there is no benchmark '$(UNKNOWN_BENCHMARKS)': choose one of the above" >&2; exit 2)
endef

## The programs

MEASURED := $(abspath $(or $(PROGRAM),$(BIN)/forebay))
# AGAINST is a release, or the path of a program.
AGAINST_PATH := $(findstring /,$(AGAINST))
AGAINST_PROGRAM := $(if $(AGAINST_PATH),$(abspath $(AGAINST)),$(AGAINST:%=$(RELEASES)/optimized/forebay-%))
TURNS ?= 3
# Runs the command that follows it, which may start with variables.
MEASURE = FOREBAY_BIN=$(MEASURED) PYTHONPATH=clients/tests:e2e/tests/benchmarks:clients/python/src \
	$(if $(AGAINST),python3 -B -m against --turns=$(TURNS) $(if $(AGAINST_PATH),other,$(AGAINST)) $(AGAINST_PROGRAM) env)
# The arguments of benchmarks that start both programs themselves.
OTHER_PROGRAM = $(if $(AGAINST),--other=$(AGAINST_PROGRAM) --other-name=$(if $(AGAINST_PATH),other,$(AGAINST)))

# The prerequisites of benchmarks in Python, and of those in Rust.
FOR_PYTHON = $(AGAINST_PROGRAM) $(if $(PROGRAM),$(MEASURED),build)
FOR_RUST = $(AGAINST_PROGRAM) bench-build

bench-build: deps-optimized
	$(CARGO) build $(PROFILE) --workspace --bins

$(RELEASES)/optimized/forebay-%:
	$(if $(COMMIT_$*),,$(error there is no release '$*': use 0.1 to $(LAST_RELEASE), or the path of a program))
	@$(MAKE) --no-print-directory deps-optimized
	scripts/build-optimized $(COMMIT_$*) $@

bench-this-tree:
	$(if $(AGAINST)$(PROGRAM),$(error this benchmark measures only the working tree: remove AGAINST and PROGRAM))

test-against:
	PYTHONPATH=clients/tests:e2e/tests/benchmarks python3 -B -m unittest --quiet test_against

tool.rclone = if command -v micromamba >/dev/null; then scripts/install-tool rclone 1.73.3 $(TOOLS); \
	else command -v rclone >/dev/null || echo "not measured: rclone (install it, or micromamba)"; fi

## Data

#: local           a mount against a native directory and rclone; BENCH="--only small"
RCLONE = $$(command -v rclone | sed 's/^/--rclone=/')
bench.local.needs = $(FOR_RUST) tool-rclone
bench.local.run = $(MEASURE) $(BIN)/forebay-bench $(RCLONE) $(BENCH)

#: quick           a small sample of local, which only shows that it works
bench.quick.needs = $(FOR_RUST) tool-rclone
bench.quick.run = $(MEASURE) $(BIN)/forebay-bench $(RCLONE) --quick

#: nodes           reads and writes between nodes, beside their floors; ROWS, SCALE
SCALE ?= 1
SELECTION = --rows="$(ROWS)" --scale=$(SCALE) $(BENCH)
bench.nodes.needs = $(FOR_PYTHON) tool-s3-clients
bench.nodes.run = $(MEASURE) $(S3_PYTHON) -B -m nodes $(SELECTION)

#: everyday        tar, git, pip and SQLite in writable mounts; ROWS, SCALE, BENCH=--on=local-back
bench.everyday.needs = $(FOR_PYTHON) tool-s3-clients tool-rclone
define bench.everyday.run
@scripts/install-deps programs
$(MEASURE) $(S3_PYTHON) -B -m everyday $(SELECTION)
endef

#: patterns        first reads of import, TPC-H, HDF5 and shards in a cold mount; ROWS
bench.patterns.needs = $(FOR_PYTHON) tool-s3-clients
bench.patterns.run = FOREBAY_BIN=$(MEASURED) $(S3_PYTHON) -B -m patterns --rows="$(ROWS)" $(OTHER_PROGRAM)

#: sharing         warm reads beside a writer on another node, and SQLite; ROWS, SCALE
bench.sharing.needs = $(FOR_PYTHON) tool-s3-clients
bench.sharing.run = $(MEASURE) $(S3_PYTHON) -B -m sharing $(SELECTION)

#: training        how busy simulated accelerators stay; ROWS, SCALE, BENCH=--gigabytes=4
bench.training.needs = $(FOR_PYTHON) tool-rclone training-env
bench.training.run = $(MEASURE) $(TRAINING_ENV)/bin/python -B -m training $(SELECTION)

#: sizes           real sizes under the default memory limits; ROWS, SCALE
bench.sizes.needs = $(FOR_PYTHON)
bench.sizes.run = $(MEASURE) python3 -B -m sizes $(SELECTION)

#: many            warm reads of 200,000 small files against 20,000
bench.many.needs = $(FOR_PYTHON)
bench.many.run = $(MEASURE) python3 -B -m many_files $(BENCH)

#: pods            a Dataset against an emptyDir, in a pod; BENCH="--only create,large"
bench.pods.needs = bench-this-tree deps-optimized
define bench.pods.run
scripts/install-kubernetes
$(CARGO) build $(PROFILE) --workspace $(TARGETS) --bin forebay-bench-pods
$(BIN)/forebay-bench-pods $(BENCH)
endef

#: policies        hit ratios of the eviction policies beside the optimum; TRACES
bench.policies.needs = bench-this-tree bench-build
bench.policies.run = $(BIN)/forebay-policies $(TRACES) $(BENCH)

#: copy            fs cp beside rclone copy, between two stores; BENCH=--delay-ms=20
bench.copy.needs = $(FOR_PYTHON) tool-s3-clients tool-rclone
bench.copy.run = $(MEASURE) $(S3_PYTHON) -B -m copies $(BENCH)

## Clients

#: interfaces      the same work in a mount, the gateway, Python, the jar and commands; ROWS, SCALE
bench.interfaces.needs = $(FOR_PYTHON) tool-s3-clients tool-rclone tool-examples hadoop-jar
bench.interfaces.run = $(MEASURE) FOREBAY_JAR=$(HADOOP_JAR) $(S3_PYTHON) -B -m interfaces $(SELECTION)

#: gateway         the gateway beside MinIO, versitygw and nginx; GATEWAY="--only get"
# Without WHAT, BENCH belongs to local.
bench.gateway.needs = $(FOR_PYTHON) tool-s3-clients tool-s3-peers
bench.gateway.run = $(MEASURE) $(S3_PYTHON) -B clients/s3/tests/benchmarks/gateway.py $(GATEWAY) $(if $(WHAT),$(BENCH))

#: tpch            TPC-H with DuckDB and Spark; DUCKDB_SCALE, SPARK_SCALE (0 leaves one out)
DUCKDB_SCALE ?= 1
SPARK_SCALE ?= 0.1
TPC = $(S3_PYTHON) -B clients/s3/tests/benchmarks/tpc.py --duckdb $(DUCKDB_SCALE)
bench.tpch.needs = $(FOR_PYTHON) tool-s3-clients $(if $(filter 0,$(SPARK_SCALE)),,tool-s3a hadoop-jar)
bench.tpch.run = $(MEASURE) FOREBAY_JAR=$(HADOOP_JAR) $(TPC) --spark $(SPARK_SCALE) $(BENCH)

#: tpcds           TPC-DS with DuckDB; DUCKDB_SCALE
bench.tpcds.needs = $(FOR_PYTHON) tool-s3-clients tool-tpcds
bench.tpcds.run = $(MEASURE) TPCDS_PYTHON=$(TOOLS)/tpcds/bin/python $(TPC) --suite TPC-DS --warm-passes 1 $(BENCH)

#: tables          strict metadata: answers during commits, TPC-H and Spark; BENCH="--only commits"
# The other program runs in the same process, so TURNS does not apply.
bench.tables.needs = $(FOR_PYTHON) tool-s3-clients tool-s3a hadoop-jar
bench.tables.run = FOREBAY_BIN=$(MEASURED) FOREBAY_JAR=$(HADOOP_JAR) $(S3_PYTHON) -B clients/s3/tests/benchmarks/tables.py \
	$(OTHER_PROGRAM) $(BENCH)

#: tenants         DuckDB on 20 wide tables during refreshes; BENCH="--tenants 4 --seconds 20"
# The other program runs in the same process, so TURNS does not apply.
bench.tenants.needs = $(FOR_PYTHON) tool-s3-clients
bench.tenants.run = FOREBAY_BIN=$(MEASURED) $(S3_PYTHON) -B -m tenants $(OTHER_PROGRAM) $(BENCH)

#: python          the sampler against no hints, and fsspec against open
bench.python.needs = $(FOR_PYTHON) deps-optimized python-env
bench.python.run = $(CARGO) build $(PROFILE) --workspace --bin forebay-s3-server && \
	FOREBAY_S3_SERVER=$(BIN)/forebay-s3-server $(MEASURE) $(PYTHON_ENV)/bin/python -B clients/python/tests/benchmark.py

## Metadata

#: masters         metadata operations against another program; needs AGAINST or OTHER
bench.masters.needs = $(FOR_PYTHON)
define bench.masters.run
$(if $(OTHER)$(AGAINST),,$(error name the other program, such as: AGAINST=$(LAST_RELEASE)))
scripts/compare-masters $(or $(OTHER),$(AGAINST_PROGRAM)) $(MEASURED) $(BENCH)
endef

#: listings        find, git status and an import with a warm cache; BENCH="--only find"
bench.listings.needs = $(FOR_PYTHON) tool-s3-clients
bench.listings.run = $(MEASURE) $(S3_PYTHON) -B -m listings $(BENCH)

#: events          the time from an event, or a write in another cluster, until mounts show it
bench.events.needs = $(FOR_PYTHON)
bench.events.run = $(MEASURE) python3 -B -m events $(BENCH)

#: console         pages with 5,000 Datasets, and a search in 10 million files
bench.console.needs = $(FOR_PYTHON)
bench.console.run = $(MEASURE) python3 -B -m console $(BENCH)

#: scale           a master with very many files; FILES=100000000,1000000000
FILES ?= 1000000
bench.scale.needs = bench-this-tree bench-build
bench.scale.run = $(BIN)/forebay-scale --files $(FILES) $(BENCH)

## Stress

#: chaos           three masters, killed and stopped under clients; ROUNDS
ROUNDS ?= 100
bench.chaos.needs = $(FOR_RUST)
bench.chaos.run = $(MEASURE) $(BIN)/forebay-chaos --rounds $(ROUNDS) $(BENCH)

#: soak            readers and writers during faults, built as for tests; SECONDS
bench.soak.needs = bench-this-tree soak

#: fleet           simulated workers and clients on real masters; WORKERS, CLIENTS, MASTERS
# WORKERS=5000 CLIENTS=5000 needs 12 GB of memory and 16,000 open files.
WORKERS ?= 500
CLIENTS ?= 500
MASTERS ?= 1
bench.fleet.needs = $(FOR_RUST)
bench.fleet.run = $(MEASURE) $(BIN)/forebay-fleet --workers $(WORKERS) --clients $(CLIENTS) --masters $(MASTERS) $(BENCH)

#: operator-scale  the operator with many fake nodes and Datasets; NODES, DATASETS, REST
# It takes a quarter of an hour. For a try: NODES=20 DATASETS=50 REST=30.
bench: NODES = 1000
DATASETS ?= 2000
REST ?= 300
bench.operator-scale.needs = bench-this-tree bench-build
define bench.operator-scale.run
scripts/install-kubernetes
scripts/install-kwok $(CACHE)/kubernetes
$(BIN)/forebay-operator-scale --nodes $(NODES) --datasets $(DATASETS) --rest $(REST) $(BENCH)
endef

## The rule

# Ends the last command of a benchmark, so that each command gets a shell of its own.
define NEWLINE


endef

CHOSEN := $(if $(UNKNOWN_BENCHMARKS),list,$(or $(WHAT),gateway local))
bench: $(foreach name,$(CHOSEN),$(bench.$(name).needs))
	$(foreach name,$(CHOSEN),$(bench.$(name).run)$(NEWLINE))
