# make demo   see it work, no bucket needed
# make test   everything that must hold
# Nothing here needs preparation: missing system packages are installed first (scripts/install-deps).

# Outside the checkout, so that a fresh clone does not build everything again.
CACHE ?= $(if $(XDG_CACHE_HOME),$(XDG_CACHE_HOME),$(HOME)/.cache)/forebay
export CARGO_TARGET_DIR ?= $(CACHE)/target
BIN := $(CARGO_TARGET_DIR)/release
# What tests start.
export FOREBAY_BIN := $(BIN)/forebay
# RocksDB is built apart from the crate that uses it, which saves half an hour (scripts/build-rocksdb).
export ROCKSDB_LIB_DIR := $(CACHE)/rocksdb
export ROCKSDB_STATIC := 1
CARGO := cargo
# One profile for everything: a second one would build every dependency a second time.
PROFILE := --release --locked

.PHONY: help demo test unit-tests integration-tests manifests e2e e2e-upgrade build image sbom reproducible bench bench-quick compare-masters scale fleet operator-scale chaos soak field fuzz fsx pjdfstest model outages programs simulate test-stores csi-sanity links fmt lint deny advisories fix deps

help:
	@sed -n 's/^# \{0,1\}//p;/^$$/q' Makefile

deps:
	@scripts/install-deps
	@scripts/build-rocksdb $(ROCKSDB_LIB_DIR)

# What `build` builds; CI sets --all-targets, to build binaries and tests together.
TARGETS ?= --bins
build: deps
	$(CARGO) build $(PROFILE) --workspace $(TARGETS)

# The image of all parts as an archive, without Docker or a registry (docs/install.md).
IMAGE ?= forebay:dev
image: build
	WORKUSER=65532:65532 e2e/cluster/program-image.sh library/$(IMAGE) $(CACHE)/forebay.tar \
		$(BIN)/forebay /usr/bin $(BIN)/forebay-operator $(BIN)/forebay-csi
	@echo "$(IMAGE): $(CACHE)/forebay.tar"

# What is in that archive, as CycloneDX. Needs Python.
sbom: image
	scripts/sbom $(CACHE)/forebay.tar >$(CACHE)/forebay.cdx.json
	@echo "$(CACHE)/forebay.cdx.json"

# The same programs give the same archive, at another time and with another umask.
reproducible: image
	sum=$$(sha256sum $(CACHE)/forebay.tar) && (umask 077 && $(MAKE) --assume-old=build image) && echo "$$sum" | sha256sum --check

# Only what the demo needs: the operator and its Kubernetes client would double the first build.
demo: deps
	$(CARGO) build $(PROFILE) --workspace --bin forebay --bin forebay-demo
	$(BIN)/forebay-demo

test: deps links fmt lint deny build
	$(MAKE) --jobs=2 --output-sync=line unit-tests integration-tests
	@if command -v kubectl >/dev/null && [ -x $(CACHE)/tools/bin/helm ]; then $(MAKE) manifests; \
	else echo "not tested: manifests and Helm chart (make manifests: needs kubectl and micromamba)"; fi

# Side by side, since many tests wait more than they compute.
unit-tests:
	$(CARGO) test $(PROFILE) --workspace --lib --bins
integration-tests:
	$(CARGO) test $(PROFILE) --workspace --test '*'

# Manifests, examples and Helm chart: they build, and the chart says what the manifests say. After a change: scripts/chart.
manifests: deps
	scripts/install-helm $(CACHE)/tools
	PATH="$(CACHE)/tools/bin:$$PATH" $(CARGO) test $(PROFILE) --workspace --test it manifests:: -- --ignored

# The operator against a real API server without nodes, then all parts on a real Kubernetes cluster of this machine:
# make e2e NODES=3. Needs root, Go, micromamba and kubectl. On the cluster of KUBECONFIG: make e2e E2E=--existing.
NODES ?= 2
E2E ?=
e2e: build manifests
	scripts/install-kubernetes
	KUBERNETES_BIN=$(CACHE)/kubernetes \
		$(CARGO) test $(PROFILE) --workspace --test it -- --ignored --test-threads=1 story:: locality::
	$(BIN)/forebay-e2e --nodes $(NODES) $(E2E)

# The upgrade from the last commit without certificates, on such a cluster. The first run builds that commit.
e2e-upgrade: build
	scripts/install-kubernetes
	scripts/build-revision 22311e7 $(CACHE)/clear-text
	$(BIN)/forebay-e2e --nodes $(NODES) --upgrade-from $(CACHE)/clear-text

# Against a native directory on the same disk; DIR must be on it (default: beside the target directory).
bench: build
	$(BIN)/forebay-bench

bench-quick: build
	$(BIN)/forebay-bench --quick

# Metadata operations of this build against another one: make compare-masters OTHER=/path/to/forebay. Needs Python.
compare-masters: build
	scripts/compare-masters $(OTHER) $(BIN)/forebay

# The metadata of very many files: make scale FILES=100000000 (a quarter to half an hour; wants 25 GB free, ends with 5).
FILES ?= 1000000
scale: build
	$(BIN)/forebay-scale --files $(FILES)

# Three masters as processes, killed and stopped under clients: make chaos ROUNDS=10.
ROUNDS ?= 100
chaos: build
	$(BIN)/forebay-chaos --rounds $(ROUNDS)

# Readers of two clusters on two nodes, while processes are killed, stores fail and disks fill: make soak SECONDS=120. Needs root.
SECONDS ?= 3600
soak: build
	@scripts/install-deps soak
	$(BIN)/forebay-soak --seconds $(SECONDS)

# What users of other systems have met with their own buckets and machines: make field CASES="proxy overlay". Needs root.
field: build
	python3 e2e/field/trial.py $(BIN)/forebay $(CASES)

# Random operations on a file, shared among five mounts that can be written: make fsx OPS=1000000.
OPS ?= 100000
fsx: build $(CACHE)/tools/bin/fsx
	PATH="$(CACHE)/tools/bin:$$PATH" OPS=$(OPS) \
	$(CARGO) test $(PROFILE) --workspace --test scenarios -- --ignored --exact fsx::random_operations_on_a_file_find_no_wrong_byte

$(CACHE)/tools/bin/fsx:
	CARGO_TARGET_DIR=$(CACHE)/tools/target $(CARGO) install --locked --root $(CACHE)/tools --version 0.3.2 fsx

# The POSIX test suite in mounts that can be written. Needs root.
pjdfstest: build $(CACHE)/tools/bin/pjdfstest
	PATH="$(CACHE)/tools/bin:$$PATH" \
	$(CARGO) test $(PROFILE) --workspace --test scenarios -- --ignored --nocapture posix::pjdfstest

$(CACHE)/tools/bin/pjdfstest:
	CARGO_TARGET_DIR=$(CACHE)/tools/target $(CARGO) install --locked --root $(CACHE)/tools --version 0.2.2 pjdfstest

# Random calls on a mount and on a local directory, which must agree: make model RUNS=1000. make test runs a sample.
RUNS ?= 200
model: build
	PROPTEST_CASES=$(RUNS) $(CARGO) test $(PROFILE) --workspace --test scenarios -- model::

# Programs write while the under store or the masters are unreachable: make outages OUTAGE_SECONDS=60. It mostly waits.
OUTAGE_SECONDS ?= 600
outages: build
	OUTAGE_SECONDS=$(OUTAGE_SECONDS) $(CARGO) test $(PROFILE) --workspace --test scenarios -- --ignored --test-threads=5 long_outage::

# Damaged inputs for all that reads foreign bytes, SECONDS in total: make fuzz SECONDS=120. make test runs a sample.
fuzz: build
	FUZZ_SECONDS=$$(( $(SECONDS) / $$(grep -r --include='*.rs' 'fn fuzz_' csi dataplane e2e | wc -l) + 1 )) \
	$(CARGO) test $(PROFILE) --workspace --tests --quiet -- --test-threads=1 --show-output fuzz_

# git, tar, pip, SQLite, DuckDB, pandas, safetensors and PyTorch in mounts that can be written.
programs: build
	@scripts/install-deps programs
	python3 -m venv $(CACHE)/tools/python
	$(CACHE)/tools/python/bin/pip install --quiet --disable-pip-version-check -r e2e/programs/requirements.txt
	PATH="$(CACHE)/tools/python/bin:$$PATH" $(CARGO) test $(PROFILE) --workspace --test scenarios -- --ignored programs::

# Simulated workers and clients against real masters: make fleet WORKERS=5000 CLIENTS=5000 (wants 12 GB of memory and
# 16,000 open files).
WORKERS ?= 500
CLIENTS ?= 500
MASTERS ?= 1
fleet: build
	$(BIN)/forebay-fleet --workers $(WORKERS) --clients $(CLIENTS) --masters $(MASTERS)

# The operator under very many nodes, all but one fake (kwok), and very many Datasets, on a throw-away cluster as of make e2e:
# make operator-scale NODES=1000 DATASETS=2000 (a quarter of an hour), or NODES=20 DATASETS=50 REST=30 for a try.
operator-scale: NODES = 1000
DATASETS ?= 2000
REST ?= 300
operator-scale: build
	scripts/install-kubernetes
	scripts/install-kwok $(CACHE)/kubernetes
	$(BIN)/forebay-operator-scale --nodes $(NODES) --datasets $(DATASETS) --rest $(REST)

# The under stores on real servers and emulators. The keys are no secrets: that of Azurite is published.
test-stores: build
	scripts/install-stores $(CACHE)/tools
	PATH="$(CACHE)/tools/bin:$(CACHE)/tools/s3/bin:$(CACHE)/tools/azurite/node_modules/.bin:$$PATH:$(CACHE)/tools/kerberos/sbin:$(CACHE)/tools/kerberos/bin" \
	HADOOP_CLASSPATH="$(CACHE)/tools/hadoop/current/*" \
	AWS_ACCESS_KEY_ID=GK000102030405060708090a0b \
	AWS_SECRET_ACCESS_KEY=000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f \
	AZURE_STORAGE_ACCOUNT_KEY=Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw== \
	$(CARGO) test $(PROFILE) --workspace --test stores -- --ignored --test-threads=6

# The CSI driver under the conformance suite of CSI.
csi-sanity: build
	scripts/install-csi-sanity $(CACHE)/tools
	PATH="$(CACHE)/tools/bin:$$PATH" \
	$(CARGO) test $(PROFILE) --workspace --test node -- --ignored --exact sanity::the_suite_passes --nocapture

# Clusters under simulated faults (docs/simulation.md): SEEDS=n seeds, FROM=n on, on all cores; or one SEED=n, told step
# by step, under its own SCHEDULE or the one given.
simulate: deps
	$(CARGO) test $(PROFILE) --workspace --lib sim::tests::simulate -- --ignored --exact --nocapture

# Links between the pages of the documentation.
links:
	@scripts/check-links

fmt:
	$(CARGO) fmt --all --check

lint: deps
	$(CARGO) clippy $(PROFILE) --workspace --all-targets -- -D warnings
	@# As `build` and `demo` compile them: without the features that tests enable.
	$(CARGO) check $(PROFILE) --workspace --bins

# Which crate may depend on what, licences, sources (deny.toml).
deny: $(CACHE)/tools/bin/cargo-deny
	$< --all-features check --hide-inclusion-graph bans licenses sources

# Known vulnerabilities of dependencies; exceptions with their reasons are in deny.toml. Needs the advisories of
# https://rustsec.org from a network, so CI does not run it.
advisories: $(CACHE)/tools/bin/cargo-deny
	$< --all-features check --hide-inclusion-graph advisories

# Not optimized: that would take longer than all of its runs.
$(CACHE)/tools/bin/cargo-deny:
	CARGO_TARGET_DIR=$(CACHE)/tools/target $(CARGO) install --debug --locked --root $(CACHE)/tools --version 0.20.2 cargo-deny

fix: deps
	$(CARGO) fmt --all
	$(CARGO) clippy $(PROFILE) --workspace --all-targets --fix --allow-dirty
