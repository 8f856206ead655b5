# Targets that a release has, and whose work another target does now. Part of the Makefile.
#
# Each comment names the command to prefer. An alias does not start make again, because that would
# drop options such as --assume-old. `make test-ci` checks that every released target exists.

# Every target of this file but the program cargo-deny.
.PHONY: $(shell sed -n 's/^\([a-z][a-z0-9 -]*\):.*/\1/p' aliases.mk)

# make tests SUITE=NAME
unit-tests: test-build ; $(NEXTEST) $(tests.unit)
integration-tests: test-build ; $(NEXTEST) $(tests.integration)

# make lint LINTED=--bins
lint-programs: deps ; $(CLIPPY) --bins -- -D warnings

# make deny CHECKS=advisories
advisories: tool-deny ; $(DENY) advisories

# make scenarios VARIANT=NAME
ipv6: $(scenarios.needs) ; $(scenarios.ipv6)
spark-locality: $(scenarios.needs) hadoop-jar ; $(scenarios.spark)
test-hub: $(scenarios.needs) ; $(scenarios.hub)
e2e-upgrade: $(scenarios.needs) ; $(scenarios.clear-text)

# make test-s3 ENGINE=NAME
test-s3-spark: $(test-s3.spark.needs) ; $(test-s3.spark.run)
test-s3-trino: $(test-s3.trino.needs) ; $(test-s3.trino.run)

# make test-stores
test-clouds: test-stores

# make tool-NAME
test-tools: tool-nextest
interfaces-tools: tool-interfaces
kubernetes: tool-kubernetes
s3-clients: tool-s3-clients
s3a: tool-s3a
rclone: tool-rclone
$(TOOLS)/bin/cargo-deny: tool-deny

# make bench WHAT=NAME
bench-list: ; $(bench.list.run)
bench-local: $(bench.local.needs) ; $(bench.local.run)
bench-quick: $(bench.quick.needs) ; $(bench.quick.run)
bench-nodes: $(bench.nodes.needs) ; $(bench.nodes.run)
bench-training: $(bench.training.needs) ; $(bench.training.run)
bench-sizes: $(bench.sizes.needs) ; $(bench.sizes.run)
bench-many: $(bench.many.needs) ; $(bench.many.run)
bench-pods: $(bench.pods.needs) ; $(bench.pods.run)
bench-policies: $(bench.policies.needs) ; $(bench.policies.run)
bench-copy: $(bench.copy.needs) ; $(bench.copy.run)
bench-gateway: $(bench.gateway.needs) ; $(bench.gateway.run)
bench-tpch: $(bench.tpch.needs) ; $(bench.tpch.run)
bench-tpcds: $(bench.tpcds.needs) ; $(bench.tpcds.run)
bench-python: $(bench.python.needs) ; $(bench.python.run)
bench-masters: $(bench.masters.needs) ; $(bench.masters.run)
bench-events: $(bench.events.needs) ; $(bench.events.run)
bench-console: $(bench.console.needs) ; $(bench.console.run)
bench-scale: $(bench.scale.needs) ; $(bench.scale.run)
bench-chaos: $(bench.chaos.needs) ; $(bench.chaos.run)
bench-fleet: $(bench.fleet.needs) ; $(bench.fleet.run)
bench-operator-scale: $(bench.operator-scale.needs) ; $(bench.operator-scale.run)
bench-operator-scale: NODES = 1000
bench-soak: $(bench.soak.needs)
policies scale chaos fleet operator-scale: %: bench-%
compare-masters: bench-masters
bench-other: $(AGAINST_PROGRAM)
bench-program: $(FOR_PYTHON)

# make ci
# A group of suites and a part of the scenarios, chosen by the commit, or by SAMPLE=1 to 9.
SAMPLE ?= $(shell echo $$(( 0x$$(git rev-parse --short=7 HEAD) % 9 + 1 )))
GROUP_1 := 'soak SECONDS=120'
GROUP_2 := field csi-sanity
GROUP_3 := 'fsx OPS=100000'
GROUP_4 := pjdfstest test-console
GROUP_5 := programs
GROUP_6 := operator-tests
GROUP_7 := test-stores
GROUP_8 := 'outages OUTAGE_SECONDS=120'
GROUP_9 := 'sbom reproducible' test-package
GROUP = $(or $(GROUP_$(SAMPLE)),$(error SAMPLE is '$(SAMPLE)': use 1 to 9))
sample: ; @MAKE="$(MAKE)" scripts/steps $(GROUP) 'scenarios E2E=--part=$(SAMPLE)/9'
