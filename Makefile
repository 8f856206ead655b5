# make demo            see it work, no bucket needed
# make test            the Rust tests
# make t CRATE=master  the tests of one crate; TEST=name selects some of them
# make checks          lints, links, licences and released interfaces
# make test-all        every suite; docs/internals/suites.md lists them
# make bench           measure; WHAT=list names the benchmarks
# make build           the optimized programs; make package and make image pack them
# Nothing here needs preparation: missing system packages are installed first (scripts/install-deps).

# Outside the checkout, so that a fresh clone does not build everything again.
CACHE ?= $(if $(XDG_CACHE_HOME),$(XDG_CACHE_HOME),$(HOME)/.cache)/forebay
TOOLS := $(CACHE)/tools
export PATH := $(TOOLS)/bin:$(PATH)
export CARGO_TARGET_DIR ?= $(CACHE)/target
# RocksDB is built apart from the crate that uses it, which is much faster (scripts/build-rocksdb).
export ROCKSDB_LIB_DIR := $(CACHE)/rocksdb
export ROCKSDB_STATIC := 1
CARGO := cargo
PROFILE := --release --locked

# There are two flavours (docs/decisions/0002-two-build-flavours.md). What ships or is measured is
# optimized. The demo is quick, and so are tests, unless FLAVOUR=optimized.
QUICK_ROCKSDB := $(CACHE)/rocksdb-quick
QUICK := ROCKSDB_LIB_DIR=$(QUICK_ROCKSDB)
BIN := $(CARGO_TARGET_DIR)/release
FLAVOUR ?= quick
ifeq ($(FLAVOUR),quick)
# Cargo puts only the finished programs there, so they never replace the optimized ones.
TEST_BIN := $(CARGO_TARGET_DIR)/quick/release
TEST_CARGO := $(QUICK) CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/quick $(CARGO)
TEST_PROFILE := $(PROFILE) --config .cargo/quick.toml
else ifeq ($(FLAVOUR),optimized)
TEST_BIN := $(BIN)
TEST_CARGO := $(CARGO)
TEST_PROFILE := $(PROFILE)
else
$(error FLAVOUR is '$(FLAVOUR)': use quick or optimized)
endif
# Without root, the tests that need it are skipped (.config/nextest.toml).
UNPRIVILEGED := $(if $(filter 0,$(shell id -u)),,--profile unprivileged)
NEXTEST = FOREBAY_BIN=$(TEST_BIN)/forebay $(TEST_CARGO) nextest run $(TEST_PROFILE) $(UNPRIVILEGED)
# The benchmarks are a suite of their own: make tests SUITE=bench.
TESTED := --workspace --exclude forebay-bench

.PHONY: help deps deps-quick deps-optimized build demo package image sbom reproducible test \
	test-clients t test-build tests manifests checks test-ci references interfaces links fmt lint \
	record-interfaces lint-scripts check-build doc deny fix

help:
	@sed -n 's/^# \{0,1\}//p;/^$$/q' Makefile

deps: deps-$(FLAVOUR)

deps-quick:
	@scripts/install-deps
	@scripts/install-rocksdb $(QUICK_ROCKSDB) $(ROCKSDB_LIB_DIR)
	@scripts/expire-builds $(CARGO_TARGET_DIR) $(QUICK_ROCKSDB)

deps-optimized:
	@scripts/install-deps
	@scripts/build-rocksdb $(ROCKSDB_LIB_DIR)
	@scripts/expire-builds $(CARGO_TARGET_DIR) $(ROCKSDB_LIB_DIR)

## Tools

# The prerequisite tool-NAME runs the commands of tool.NAME, which install only what is missing.
# The included files add their own tools.
tool-%:
	@$(or $(tool.$*),$(error there is no tool '$*'))

tool.nextest = scripts/install-tool cargo-nextest 0.9.132 $(TOOLS)
tool.older-runtimes = scripts/install-older-runtimes $(TOOLS)
OLDER_JAVA := $(TOOLS)/older/lib/jvm
tool.deny = scripts/install-tool cargo-deny 0.19.0 $(TOOLS)

define tool.interfaces
scripts/install-deps lint
[ -x $(TOOLS)/interfaces/bin/pip ] || python3 -m venv $(TOOLS)/interfaces
$(TOOLS)/interfaces/bin/pip install --quiet --disable-pip-version-check -r scripts/interfaces/requirements.txt
endef

## What ships

TARGETS ?= --bin forebay --bin forebay-operator --bin forebay-csi
build: deps-optimized
	$(CARGO) build $(PROFILE) --workspace $(TARGETS)

# Only what the demo needs: the operator and its Kubernetes client would double the first build.
# `make build` replaces the program with the optimized one.
demo:
	@scripts/announce-build 32 $(BIN)/forebay
	@$(MAKE) --no-print-directory deps-quick
	$(QUICK) $(CARGO) build $(PROFILE) --config .cargo/quick.toml --config .cargo/demo.toml \
		--workspace --bin forebay --bin forebay-demo
	$(BIN)/forebay-demo

# An archive and a Debian package (docs/start/install.md).
PACKAGES := $(CACHE)/packages
package: build
	@scripts/install-deps package
	scripts/package $(BIN) $(PACKAGES)

# The image of all parts as an archive, without Docker or a registry (docs/start/install.md).
IMAGE ?= forebay:dev
image: build hadoop-jar
	WORKUSER=65532:65532 EXTRA=$(HADOOP_JAR)=/usr/share/forebay/forebay-hadoop.jar \
		e2e/cluster/program-image.sh library/$(IMAGE) $(CACHE)/forebay.tar \
		$(BIN)/forebay /usr/bin $(BIN)/forebay-operator $(BIN)/forebay-csi
	@echo "$(IMAGE): $(CACHE)/forebay.tar"

# What is in that archive, as CycloneDX. Needs Python.
sbom: image
	scripts/sbom $(CACHE)/forebay.tar >$(CACHE)/forebay.cdx.json
	@echo "$(CACHE)/forebay.cdx.json"

# The same programs give the same archive, at another time and with another umask.
reproducible: image
	sum=$$(sha256sum $(CACHE)/forebay.tar) && (umask 077 && $(MAKE) --assume-old=build image) && echo "$$sum" | sha256sum --check

## Tests

test:
	@scripts/announce-build $(if $(wildcard $(BIN)/forebay),23,45) $(TEST_BIN)/forebay
	@MAKE="$(MAKE)" scripts/steps deps fmt test-build tests

# The Python package, the Hadoop jar, and S3 clients on the gateway. Needs Java and micromamba.
test-clients:
	@MAKE="$(MAKE)" scripts/steps --keep-going test-python hadoop test-s3

# With forebay-features, the dependencies are those that `make test` has built. Scenarios start the program.
t: deps tool-nextest
	$(if $(CRATE),,$(error name a crate, such as: make t CRATE=master))
	$(if $(filter e2e bench,$(CRATE)),$(TEST_CARGO) build $(TEST_PROFILE) --workspace --bin forebay)
	$(NEXTEST) --package forebay-$(CRATE:forebay-%=%) --package forebay-features $(TEST)

# Programs and tests in one run of Cargo, which keeps all cores busy.
test-build: deps tool-nextest
	$(TEST_CARGO) build $(TEST_PROFILE) $(TESTED) --bins --tests

# The tests without the steps before them: make tests SUITE=unit.
SUITE := all
tests.all = $(TESTED)
tests.unit = $(TESTED) --lib --bins
tests.integration = $(TESTED) --test '*'
# The programs of e2e/bench, each at a small size.
tests.bench = --package forebay-bench --package forebay-features
$(if $(tests.$(SUITE)),,$(error SUITE is '$(SUITE)': use all, unit, integration or bench))

tests: test-build
	$(NEXTEST) $(tests.$(SUITE))
ifneq ($(and $(UNPRIVILEGED),$(filter all,$(SUITE))),)
	@echo "Skipped, because they need root:"
	@$(TEST_CARGO) nextest list $(TEST_PROFILE) $(UNPRIVILEGED) $(TESTED) --cargo-quiet \
		--ignore-default-filter --filterset 'not default()'
endif

# Manifests, examples and Helm chart: they build, and the chart says what the manifests say. After a change: scripts/chart.
manifests: deps tool-nextest
	scripts/install-helm $(TOOLS)
	$(NEXTEST) --workspace --test it --run-ignored only manifests::

include e2e/suites.mk e2e/bench/benchmarks.mk
include clients/hadoop/hadoop.mk
include clients/python/python.mk
include clients/s3/s3.mk

## Checks

checks:
	@MAKE="$(MAKE)" scripts/steps --keep-going lint links lint-scripts check-build deny test-ci test-against references interfaces manifests

# How CI chooses its suites, and that its targets exist.
test-ci:
	PYTHONPATH=scripts python3 -B -m unittest discover --quiet --start-directory scripts/ci/tests

# The pages that scripts/references generates are up to date. UPDATE_DOCS=1 writes them again.
references: test-build tool-interfaces
	$(INTERFACES) references $(TEST_BIN) $(if $(UPDATE_DOCS),--write)

# Programs and sources keep the interfaces and layouts of the last release (docs/internals/contributing.md).
INTERFACES := PYTHONPATH=scripts:clients/tests $(TOOLS)/interfaces/bin/python -B -m
interfaces: test-build tool-interfaces
	$(INTERFACES) unittest discover --quiet --start-directory scripts/interfaces/tests
	$(INTERFACES) interfaces $(TEST_BIN)

# Records those of the working tree in their place.
record-interfaces: test-build tool-interfaces
	$(INTERFACES) interfaces $(TEST_BIN) --record .

# Links between the pages of the documentation.
links:
	@scripts/check-links

fmt:
	$(CARGO) fmt --all --check

# LINTED=--bins checks the programs as `build` and `demo` compile them: without the features that
# tests enable.
LINTED := --all-targets
CLIPPY = $(TEST_CARGO) clippy $(TEST_PROFILE) --workspace
lint: deps
	$(CLIPPY) $(LINTED) -- -D warnings

# ruff, mypy and shellcheck.
lint-scripts:
	@scripts/install-deps lint
	@scripts/lint-scripts $(TOOLS)

# All builds share their dependencies, the quick flavour names every crate, and the tests that need root exist.
check-build:
	@scripts/check-build

doc: deps
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" \
	$(TEST_CARGO) doc $(TEST_PROFILE) --workspace --no-deps --document-private-items --keep-going

# Which crate may depend on what, licences, sources (deny.toml). CHECKS=advisories looks for known
# vulnerabilities instead. That needs https://rustsec.org, so CI does not run it.
CHECKS := bans licenses sources
DENY = $(CARGO) deny --all-features check --hide-inclusion-graph
deny: tool-deny
	$(DENY) $(CHECKS)

fix: deps
	$(CARGO) fmt --all
	$(CLIPPY) --all-targets --fix --allow-dirty
