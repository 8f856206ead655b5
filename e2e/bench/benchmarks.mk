# Measurements, always with the optimized programs (docs/reference/benchmark.md). Part of the Makefile.

.PHONY: bench-build bench bench-quick bench-pods rclone policies compare-masters scale chaos fleet operator-scale

bench-build: deps
	$(CARGO) build $(PROFILE) --workspace --bins

# Against a native directory on the same disk; DIR must be on it (default: beside the target directory).
# Cached reads are compared with rclone, if it or micromamba is installed. Arguments: make bench BENCH="--only small".
RCLONE = $$(command -v rclone | sed 's/^/--rclone=/')
bench: bench-build rclone
	$(BIN)/forebay-bench $(RCLONE) $(BENCH)

bench-quick: bench-build rclone
	$(BIN)/forebay-bench $(RCLONE) --quick

# In a pod of a throw-away cluster, against its emptyDir (e2e/bench/README.md). Needs root.
# Arguments: make bench-pods BENCH="--only create,large".
bench-pods: deps
	scripts/install-kubernetes
	$(CARGO) build $(PROFILE) --workspace $(TARGETS) --bin forebay-bench-pods
	$(BIN)/forebay-bench-pods $(BENCH)

rclone:
	@if command -v micromamba >/dev/null; then scripts/install-tool rclone 1.73.3 $(TOOLS); \
	else command -v rclone >/dev/null || echo "not measured: rclone (install it, or micromamba)"; fi

# Hit ratios of the eviction policies beside the optimum, as a table and a plot. With traces: make policies TRACES="FILE…".
policies: bench-build
	$(BIN)/forebay-policies $(TRACES)

# Metadata operations of this build against another one: make compare-masters OTHER=/path/to/forebay. Needs Python.
compare-masters: build
	scripts/compare-masters $(OTHER) $(BIN)/forebay

# From an event, and from a write in one of 30 clusters, until the change shows in mounts. Needs Python.
.PHONY: bench-events
bench-events: build
	e2e/bench/events.py $(BIN)/forebay $(BENCH)

# fs cp beside rclone copy, between two MinIO servers: make bench-copy BENCH=--delay-ms=20. Needs micromamba.
.PHONY: bench-copy bench-console bench-many
bench-copy: build s3-clients rclone
	FOREBAY_BIN=$(BIN)/forebay $(S3_PYTHON) -B e2e/tests/benchmarks/copies.py $(BENCH)

# Pages with 5,000 Datasets, and a search in 10 million files. Needs Python.
bench-console: build
	FOREBAY_BIN=$(BIN)/forebay PYTHONPATH=clients/tests python3 -B e2e/tests/benchmarks/console.py $(BENCH)

# Warm reads of 200,000 small files against 20,000, on one machine. Needs Python.
bench-many: build
	FOREBAY_BIN=$(BIN)/forebay PYTHONPATH=clients/tests python3 -B e2e/tests/benchmarks/many_files.py $(BENCH)

# Real sizes under memory limits (e2e/bench/README.md): make bench-sizes ROWS=worker,large SCALE=0.1. Needs root and Python.
.PHONY: bench-sizes
SCALE ?= 1
bench-sizes: build
	PYTHONPATH=clients/tests:e2e/tests/benchmarks python3 -B -m sizes $(BIN)/forebay --rows="$(ROWS)" --scale=$(SCALE)

# The metadata of very many files: make scale FILES=100000000,1000000000 (75 bytes of disk each).
FILES ?= 1000000
scale: bench-build
	$(BIN)/forebay-scale --files $(FILES)

# Three masters as processes, killed and stopped under clients: make chaos ROUNDS=10.
ROUNDS ?= 100
chaos: bench-build
	$(BIN)/forebay-chaos --rounds $(ROUNDS)

# Simulated workers and clients against real masters: make fleet WORKERS=5000 CLIENTS=5000 (wants 12 GB of memory and
# 16,000 open files).
WORKERS ?= 500
CLIENTS ?= 500
MASTERS ?= 1
fleet: bench-build
	$(BIN)/forebay-fleet --workers $(WORKERS) --clients $(CLIENTS) --masters $(MASTERS)

# The operator under very many nodes, all but one fake (kwok), and very many Datasets, on a throw-away cluster as of make e2e:
# make operator-scale NODES=1000 DATASETS=2000 (a quarter of an hour), or NODES=20 DATASETS=50 REST=30 for a try.
operator-scale: NODES = 1000
DATASETS ?= 2000
REST ?= 300
operator-scale: bench-build
	scripts/install-kubernetes
	scripts/install-kwok $(CACHE)/kubernetes
	$(BIN)/forebay-operator-scale --nodes $(NODES) --datasets $(DATASETS) --rest $(REST)
