# The suites that `make test` leaves out, because they take long or need other servers. Part of the Makefile.

.PHONY: test-all ci story operator-tests scenarios e2e soak field fsx pjdfstest model outages fuzz \
	programs test-stores csi-sanity test-package test-cargo-install simulate soak-changes \
	upgrades fixtures old-kernel upgrade-processes upgrade-kubernetes tutorial

IGNORED = $(NEXTEST) --workspace --run-ignored only
SCENARIOS = FOREBAY_BIN=$(TEST_BIN)/forebay $(TEST_BIN)/forebay-e2e --nodes $(NODES)

# Every suite of .ci/suites.toml.
test-all:
	@PYTHONPATH=scripts python3 -B -m ci --all

# Those that the changed paths concern, for as long as the budget lasts: make ci CI_ARGS="--base main --list".
ci:
	@PYTHONPATH=scripts python3 -B -m ci --history $(CACHE)/ci.json --release $(COMMIT_$(LAST_RELEASE)) $(CI_ARGS)

## On Kubernetes. These need root, Go, micromamba and kubectl.

# What every test cluster needs. Suites and scenarios install the rest themselves (e2e/cluster/build.sh).
define tool.kubernetes
scripts/install-kubernetes
scripts/install-helm $(TOOLS)
endef

# The oldest supported Kubernetes accepts manifests, chart and examples, and runs the story of the README and the webhook.
story: test-build tool-kubernetes
	e2e/cluster/build.sh oldest
	KUBERNETES_BIN=$(CACHE)/kubernetes $(IGNORED) --test it oldest::
	KUBERNETES=oldest $(SCENARIOS) --only story --only examples --only tutorial --only locality

# The operator against a real API server without nodes.
operator-tests: test-build tool-kubernetes
	e2e/cluster/build.sh newest gitops
	KUBERNETES_BIN=$(CACHE)/kubernetes $(IGNORED) --test it --test-threads=1 story:: locality::

# All parts on a real Kubernetes cluster of this machine: make scenarios NODES=3 E2E=--only=faults KUBERNETES=oldest.
# On the cluster of KUBECONFIG: E2E=--existing.
NODES ?= 2
E2E ?=
VARIANT := plain
scenarios.needs = test-build tool-kubernetes
scenarios.plain = HADOOP_CLASSPATH="$(TOOLS)/hadoop/current/*" $(SCENARIOS) $(E2E)

# The other variants select their scenarios themselves: make scenarios VARIANT=ipv6.

# The story, and writing, on a cluster without IPv4.
scenarios.ipv6 = IP_FAMILY=6 $(SCENARIOS) --only story --only writing

# Spark's executors on two nodes run their tasks where the files are cached, and pass a table on in a scratch Dataset.
scenarios.spark = FOREBAY_JAR=$(HADOOP_JAR) $(SCENARIOS) $(or $(E2E),--only spark --only scratch)

# The official client accepts the hub of the tests, and pods on two nodes load a real model from it.
# Downloads the model once.
define scenarios.hub
e2e/cluster/build.sh torch
test -f $(CACHE)/model/model.safetensors || $(CACHE)/kubernetes/torch/bin/hf download sentence-transformers/all-MiniLM-L6-v2 \
	config.json tokenizer.json tokenizer_config.json 1_Pooling/config.json model.safetensors --local-dir $(CACHE)/model
rm -rf $(CACHE)/model/.cache
MODEL=$(CACHE)/model $(SCENARIOS) --only model
endef

$(if $(scenarios.$(VARIANT)),,$(error VARIANT is '$(VARIANT)': use plain, ipv6, spark or hub))
scenarios: $(scenarios.needs) $(if $(filter spark,$(VARIANT)),hadoop-jar)
	$(scenarios.$(VARIANT))

e2e:
	@MAKE="$(MAKE)" scripts/steps --keep-going manifests operator-tests scenarios

## Releases (docs/internals/contributing.md)

RELEASES := $(CACHE)/releases
COMMIT_0.1 := e4ad3e5
COMMIT_0.2 := 6126f7c
COMMIT_0.3 := 9b8adc9
COMMIT_0.4 := b9be1e7d
COMMIT_0.5 := 507cb0c9
LAST_RELEASE := 0.5

# Builds a release, once: make release-0.5.
release-%: deps-quick
	$(if $(COMMIT_$*),,$(error there is no release '$*': use 0.1 to $(LAST_RELEASE)))
	$(QUICK) scripts/build-revision $(COMMIT_$*) $(RELEASES)/$*

# From the last release and back under load: process by process, and on Kubernetes.
upgrade-processes: test-build release-$(LAST_RELEASE)
	RELEASES=$(RELEASES) $(IGNORED) --test scenarios -- mixed_versions:: --skip floor::
upgrade-kubernetes: test-build tool-kubernetes release-$(LAST_RELEASE)
	$(SCENARIOS) --release $(RELEASES)/$(LAST_RELEASE)

# Those; 0.4 is refused until it has passed through the last release; 0.1 is stopped and started; stored objects and charts apply.
upgrades: upgrade-processes upgrade-kubernetes release-0.1 release-0.4
	RELEASES=$(RELEASES) $(IGNORED) --test scenarios mixed_versions::floor::
	e2e/cluster/build.sh oldest
	RELEASES=$(RELEASES) KUBERNETES_BIN=$(CACHE)/kubernetes $(IGNORED) --test it releases::
	$(SCENARIOS) --release $(RELEASES)/0.4
	$(SCENARIOS) --release $(RELEASES)/0.1

# Lets the program of a release write the archives that e2e/releases lacks: make fixtures RELEASE=0.4.
RELEASE ?= $(LAST_RELEASE)
fixtures: test-build release-$(RELEASE)
	$(subst $(TEST_BIN)/forebay,$(RELEASES)/$(RELEASE)/bin/forebay,$(IGNORED)) --test scenarios \
		data_$(subst .,_,$(RELEASE))::record_ $(if $(filter 0.2,$(RELEASE)),formats::record_)

## On this machine

# Readers of two clusters on two nodes, while processes are killed, stores fail and disks fill: make soak SECONDS=120. Needs root.
SECONDS ?= 3600
soak: soak-changes
	@scripts/install-deps
	$(TEST_CARGO) build $(TEST_PROFILE) --workspace --bin forebay-soak
	$(TEST_BIN)/forebay-soak --seconds $(SECONDS)

# Writes, renames and moves on MinIO while leaders are killed, with the checker of the simulation.
soak-changes: test-build
	scripts/install-stores $(TOOLS) s3
	PATH="$(TOOLS)/s3/bin:$$PATH" AWS_ACCESS_KEY_ID=soak AWS_SECRET_ACCESS_KEY=soak-secret SOAK_SECONDS=$(SECONDS) \
	$(UNLIMITED) --test stores -- --ignored --nocapture soak::

# What users of other systems have met with their own buckets and machines: make field CASES="proxy overlay". Needs root.
field: test-build
	python3 e2e/field/trial.py $(TEST_BIN)/forebay $(CASES)

# The commands of the README and of the tutorial for one machine print what these pages show.
tutorial: test-build
	FOREBAY_BIN=$(TEST_BIN)/forebay PYTHONPATH=clients/tests \
		python3 -B -m unittest discover --quiet --start-directory e2e/tests/manual

# Random operations on a file, shared among five mounts that can be written: make fsx OPS=1000000.
OPS ?= 100000
fsx: test-build $(TOOLS)/bin/fsx
	OPS=$(OPS) $(IGNORED) --test scenarios fsx::

$(TOOLS)/bin/fsx:
	CARGO_TARGET_DIR=$(TOOLS)/target $(CARGO) install --locked --root $(TOOLS) --version 0.3.2 fsx

# The POSIX test suite in mounts that can be written. Needs root.
pjdfstest: test-build $(TOOLS)/bin/pjdfstest
	$(IGNORED) --test scenarios --no-capture posix::pjdfstest

$(TOOLS)/bin/pjdfstest:
	CARGO_TARGET_DIR=$(TOOLS)/target $(CARGO) install --locked --root $(TOOLS) --version 0.2.2 pjdfstest

# Programs write while the under store or the masters are unreachable: make outages OUTAGE_SECONDS=60. It mostly waits.
OUTAGE_SECONDS ?= 600
outages: test-build
	OUTAGE_SECONDS=$(OUTAGE_SECONDS) $(IGNORED) --test scenarios --test-threads=5 long_outage::

# git, tar, pip, SQLite, DuckDB, pandas, safetensors and PyTorch in mounts that can be written.
programs: test-build
	@scripts/install-deps programs
	python3 -m venv $(TOOLS)/python
	$(TOOLS)/python/bin/pip install --quiet --disable-pip-version-check -r e2e/programs/requirements.txt
	e2e/cluster/build.sh torch
	TORCH_PYTHON=$(CACHE)/kubernetes/torch/bin/python PATH="$(TOOLS)/python/bin:$$PATH" $(IGNORED) --test scenarios programs::

# The under stores on real servers and emulators. The keys are no secrets: that of Azurite is published.
test-stores: test-build hadoop-jar
	scripts/install-stores $(TOOLS)
	PATH="$(TOOLS)/s3/bin:$(TOOLS)/azurite/node_modules/.bin:$$PATH:$(TOOLS)/kerberos/sbin:$(TOOLS)/kerberos/bin" \
	HADOOP_CLASSPATH="$(TOOLS)/hadoop/current/*:$(HADOOP_JAR)" \
	AWS_ACCESS_KEY_ID=GK000102030405060708090a0b \
	AWS_SECRET_ACCESS_KEY=000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f \
	AZURE_STORAGE_ACCOUNT_KEY=Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw== \
	$(IGNORED) --test stores --test-threads=6 -E 'not test(/pubsub|^soak::/)'

# Events of Google Cloud Storage. Needs Google's emulator: gcloud components install pubsub-emulator.
.PHONY: test-pubsub
test-pubsub: test-build
	scripts/install-stores $(TOOLS)
	PATH="$$PATH:$$(dirname "$$(realpath "$$(command -v gcloud)")")/../platform/pubsub-emulator/bin" \
	$(IGNORED) --test stores pubsub

# The web pages in Chromium, and dashboards and alerts in Prometheus. Needs micromamba.
.PHONY: test-console test-moves
SCREENSHOTS ?= $(CACHE)/screenshots
test-console: test-build tool-s3-clients
	@scripts/install-deps console
	$(TOOLS)/s3-clients/bin/pip install --quiet --disable-pip-version-check -r e2e/tests/console/requirements.txt
	SCREENSHOTS=$(SCREENSHOTS) $(S3_PYTEST) -p no:cacheprovider e2e/tests/console
	@echo "screenshots: $(SCREENSHOTS)"

# The CSI driver under the conformance suite of CSI.
csi-sanity: test-build
	scripts/install-csi-sanity $(TOOLS)
	$(IGNORED) --test node --no-capture sanity::the_suite_passes

# The archive and the Debian package install outside the checkout and read a bucket. Needs root.
test-package: package test-build
	@scripts/install-deps test-package
	PACKAGES=$(PACKAGES) $(IGNORED) --test scenarios installed::the_

# So does the last commit, installed by Cargo from a Git URL. Only RocksDB is taken from the cache.
test-cargo-install: test-build
	rm -rf $(CACHE)/installed
	cd / && env -u CARGO_TARGET_DIR $(CARGO) install --locked --git "file://$(CURDIR)" --root $(CACHE)/installed forebay-cli
	INSTALLED=$(CACHE)/installed $(IGNORED) --test scenarios installed::what_cargo

## As long as you like, and so without the time limits of nextest. `make test` runs a sample of each.

UNLIMITED = FOREBAY_BIN=$(TEST_BIN)/forebay $(TEST_CARGO) test $(TEST_PROFILE) $(TESTED)

# Random programs on one node and on two, from a new seed on: make model RUNS=1000. SECONDS=600 ends each test earlier,
# SEED=7 repeats a run, and TEST=two_nodes selects tests.
RUNS ?= 200
model: SEED = $(shell date +%s)000
model: SECONDS =
model: test-build
	SEED=$(SEED) RUNS=$(RUNS) SECONDS=$(SECONDS) $(UNLIMITED) --test scenarios -- --nocapture model::$(TEST)

# Files move between two stores under a reader and a writer, with kills: make test-moves FILES=100000.
test-moves: FILES = 100000
test-moves: test-build
	FILES=$(FILES) $(UNLIMITED) --test scenarios -- --test-threads=1 --nocapture moving::under_load::$(TEST)

# Damaged inputs for all that reads foreign bytes, SECONDS in total: make fuzz SECONDS=120.
fuzz: test-build
	FUZZ_SECONDS=$$(( $(SECONDS) / $$(grep -r --include='*.rs' 'fn fuzz_' csi dataplane e2e | wc -l) + 1 )) \
	$(UNLIMITED) --tests --quiet -- --test-threads=1 --show-output fuzz_

# Clusters under simulated faults (docs/internals/simulation.md): SEEDS=n seeds, FROM=n on, on all cores; or one SEED=n, told step
# by step, under its own SCHEDULE or the one given. OF=raft, stores, tables or writing runs one of the simulations.
simulate: deps
ifeq ($(filter-out raft,$(OF)),)
	$(UNLIMITED) --lib sim::tests::simulate -- --ignored --exact --nocapture
endif
ifneq ($(OF),raft)
	$(UNLIMITED) --test sim --test writing more_seeds_of_$(OF) -- --ignored --nocapture
endif

# Reading, writing and kills with every optional feature of the kernel switched off, and then on Linux 5.10 (OLD_KERNEL=6.1) in QEMU.
# The tests that restart processes most often run only on the real processor.
OLD_KERNEL_TESTS := reading:: writing:: write_back:: editing:: old_kernel::
old-kernel: test-build
	FOREBAY_KERNEL_FEATURES=off $(NEXTEST) --workspace --test scenarios -- $(OLD_KERNEL_TESTS) \
		node::replacement:: node::crash_matrix:: node::cluster_locks:: node::scratch:: node::renamed_elsewhere::
	scripts/install-deps old-kernel
	PATH=/usr/bin:$$PATH FOREBAY_BIN=$(TEST_BIN)/forebay CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER=$(CURDIR)/scripts/on-old-kernel \
		$(TEST_CARGO) test $(TEST_PROFILE) --workspace --test scenarios -- --test-threads=1 $(OLD_KERNEL_TESTS) \
		node::replacement:: --skip node::writ --skip kills_lose_nothing
