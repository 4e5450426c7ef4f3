# The commands of this repository. `make` alone lists them.

# What is installed is a release build. The demo uses the profile of the tests, with which it shares the build of the
# libraries. PROFILE=... chooses another for either.
BUILD_PROFILE := $(or $(PROFILE),release)
DEMO_PROFILE := $(or $(PROFILE),dev)
SOAK_SEEDS ?= 10000

CARGO ?= cargo
TARGET_DIR := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
$(if $(word 2,$(TARGET_DIR)),$(error make cannot work with the space in "$(TARGET_DIR)": move the clone to a path without one))
binary = $(TARGET_DIR)/$(if $(filter dev,$(1)),debug,$(1))/muster
BUILT := $(call binary,$(BUILD_PROFILE))

# Steps note their times in a file, which the end of a run prints. A `make` inside another one adds to that file.
STEPS := $(TARGET_DIR)/steps
STEP := scripts/step $(STEPS)
QUERY := CARGO=$(CARGO) scripts/query $(TARGET_DIR)
INSTALL_REFERENCES := scripts/setup --references || echo "the comparisons with Docker's Compose and PostgreSQL are skipped"
RUN_TESTS := $(CARGO) xtask test --steps $(STEPS)

.PHONY: help
help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST)

.PHONY: begin
begin:
	@[ $(MAKELEVEL) != 0 ] || rm -f $(STEPS)

## make setup   install what building and running muster need (apt), saying what and why
.PHONY: setup timed-setup
setup:
	@scripts/setup

timed-setup: begin
	@$(STEP) "system packages" scripts/setup

## make build   build muster for use (a release build, with the query engine)
WITH_ENGINE := engine=$$($(QUERY) build $(BUILD_PROFILE)) && MUSTER_QUERY_ENGINE=$$engine
.PHONY: build
build:
	$(WITH_ENGINE) $(CARGO) build --profile $(BUILD_PROFILE) -p muster
	@touch $(BUILT)
	@echo "built $(BUILT); \`sudo make install\` installs it"

# Only if there is none or the sources are newer: after `make build`, `sudo make install` needs no Rust for root.
$(BUILT): Cargo.toml Cargo.lock $(wildcard query/Cargo.*) $(wildcard console/dist/index.html) $(shell find crates $(wildcard query) -path '*/src/*' -type f ! -path 'crates/sim/*' ! -path 'crates/testkit/*')
	@command -v $(CARGO) >/dev/null || { \
		echo "muster is not built yet, or the sources are newer: run \`make build\` as a user who has Rust, then this again" >&2; exit 1; }
	@$(MAKE) --no-print-directory setup build

# A binary from a plain `cargo build` lacks the query engine, as the list of its sources shows.
.PHONY: $(if $(shell grep -sL /muster-query $(BUILT).d),$(BUILT))

## make install put muster into PREFIX/bin (/usr/local); builds it first if need be
PREFIX ?= /usr/local
BIN := $(DESTDIR)$(PREFIX)/bin
.PHONY: install
install: writable $(BUILT)
	install -s -m 755 $(BUILT) $(BIN)/muster
	@echo "installed $(BIN)/muster"

.PHONY: writable
writable:
	@install -d $(BIN) 2>/dev/null && [ -w $(BIN) ] || { \
		echo "cannot write to $(BIN): run \`make build\`, then \`sudo make install\`; or \`make install PREFIX=$$HOME/.local\`" >&2; exit 1; }

## make uninstall  remove it again (the same PREFIX); data directories stay
.PHONY: uninstall
uninstall:
	rm -f $(BIN)/muster

# The program of `make build`, linked as packages need it. Cargo gives both the same name, so the other one is put back.
STATIC := $(TARGET_DIR)/static/muster
.PHONY: static
static:
	@[ ! -e $(BUILT) ] || ! grep -qs /muster-query $(BUILT).d || mv $(BUILT) $(BUILT).dynamic
	$(WITH_ENGINE) $(CARGO) rustc --profile $(BUILD_PROFILE) -p muster --bin muster -- -C target-feature=+crt-static
	install -D $(BUILT) $(STATIC) && rm $(BUILT)
	@[ ! -e $(BUILT).dynamic ] || mv $(BUILT).dynamic $(BUILT)

## make dist    build the fastest binary, target/optimized/muster: static, and optimized as a whole by a profile
# With QUICK=1, packages, soak tests and benchmarks take the program of `make build`, which is ready hours earlier.
OPTIMIZE := CARGO=$(CARGO) scripts/dist $(TARGET_DIR)
DIST := $(if $(QUICK),$(STATIC),$(TARGET_DIR)/optimized/muster)
BUILD_DIST := $(if $(QUICK),$(MAKE) --no-print-directory static,$(OPTIMIZE))
.PHONY: dist
dist: setup
	$(OPTIMIZE)

## make package   build the .deb, the tarball and the OCI archive in target/packages; BINARY=... packs a static one you have
PACKAGED := $(TARGET_DIR)/$(if $(QUICK),quick-packages,packages)
.PHONY: package
package:
	@scripts/setup
ifndef BINARY
	RETRAIN=1 $(BUILD_DIST)
endif
	$(if $(QUICK),FAST=1) scripts/package $(or $(BINARY),$(DIST)) $(PACKAGED)

## make test-packages   install, join, reboot, upgrade and purge them on clean Debian 12 and 13 systems; needs root
SUITES ?= bookworm trixie
.PHONY: test-packages
test-packages: package
	@scripts/setup --packages
	for suite in $(SUITES); do scripts/clean-system $$suite $(TARGET_DIR)/systems/$$suite && \
		packaging/tests/run $(PACKAGED) $(TARGET_DIR)/systems/$$suite || exit; done

## make test-hosts   VMs, apps, templates, moves and fencing under the packaged service: on Debian 13, and under KVM; needs root
# The package has the program of `make build`. PACKAGES=... names a folder with another one.
HOST_PACKAGES := $(or $(PACKAGES),$(TARGET_DIR)/quick-packages)
HOST_SYSTEM := $(TARGET_DIR)/systems/trixie
OLDER_SYSTEM := $(TARGET_DIR)/systems/bookworm
EMULATOR := $(TARGET_DIR)/systems/emulator
HOSTS ?= emulated kvm
.PHONY: test-hosts
test-hosts:
	$(if $(filter-out emulated kvm,$(or $(HOSTS),none)),$(error HOSTS must be emulated, kvm or both))
	@scripts/setup --packages
ifndef PACKAGES
	@$(MAKE) --no-print-directory package QUICK=1
endif
	scripts/clean-system trixie $(HOST_SYSTEM)
	$(if $(filter emulated,$(HOSTS)),packaging/tests/run $(HOST_PACKAGES) $(HOST_SYSTEM) runs_the_checks_of_a_host)
	$(if $(filter emulated,$(HOSTS)),scripts/clean-system bookworm $(OLDER_SYSTEM))
	$(if $(filter emulated,$(HOSTS)),OLDER_SYSTEM=$(OLDER_SYSTEM) NEWER_SYSTEM=$(HOST_SYSTEM) $(RUN_TESTS) --suite hosts -p testkit)
	$(if $(filter kvm,$(HOSTS)),scripts/kvm-emulator $(EMULATOR))
	$(if $(filter kvm,$(HOSTS)),packaging/tests/kvm $(HOST_PACKAGES) $(HOST_SYSTEM) $(EMULATOR) $(HOST_STEPS))

## make run     set up, build, and run the demo: three nodes, a VM's console in Kafka, an app
# A checkout in which muster was built for development keeps using that build. Any other gets the quickest one.
DEMO_SETTINGS := $(if $(wildcard $(TARGET_DIR)/debug/incremental/muster-*),,--config .cargo/demo.toml)
.PHONY: run
run: timed-setup
	@$(STEP) "build muster" $(CARGO) build --profile $(DEMO_PROFILE) $(DEMO_SETTINGS) -p muster
	@$(REFRESH_ENGINE)
	@$(STEP)
	$(call binary,$(DEMO_PROFILE)) demo

## make sql     add the query engine to the build of `make run` and `make test`, unoptimized
ENGINE := $(dir $(call binary,$(DEMO_PROFILE)))muster-query
BUILD_ENGINE := $(STEP) "build the query engine" env $(QUERY) install $(DEMO_PROFILE) $(ENGINE)
# An engine that was added stays as new as the nodes that start it.
REFRESH_ENGINE := [ ! -e $(ENGINE) ] || $(BUILD_ENGINE)
.PHONY: sql
sql: timed-setup
	@$(BUILD_ENGINE)

## make test-sql   queries beside DuckDB, columns, search, exports, PostgreSQL's clients; after `make sql`, `make test` has a short form
.PHONY: test-sql
test-sql: sql
	@scripts/setup --sql --console
	@scripts/setup --s3 || echo "the test with SeaweedFS will fail; the others do not need it"
	@$(INSTALL_REFERENCES)
	@$(RUN_TESTS) --suite sql -p query

## make stock-clients   install the Kafka clients that the tests use, and a JDK, Maven, Go and Node.js if they are missing
STOCK_CLIENTS := $(TARGET_DIR)/stock-clients
.PHONY: stock-clients
stock-clients:
	@scripts/setup --tests
	@scripts/stock-clients $(STOCK_CLIENTS)

# The load on many partitions, for benchmarks and soak tests.
.PHONY: flow
flow:
	@scripts/setup --tests
	go build -C crates/testkit/clients/go -buildvcs=false -o $(STOCK_CLIENTS)/flow ./flow

## make console   build the web console into console/dist, which is committed and becomes part of the binary
CONSOLE := scripts/console $(TARGET_DIR)/console
.PHONY: console check-console console-tools
console: console-tools
	$(CONSOLE) build

## make check-console   its types, lints, formatting and size, and whether console/dist is up to date
check-console: console-tools
	$(CONSOLE) check

console-tools:
	@scripts/setup --console

## make test-console   the console in Chromium, with screenshots in target/console; `make test` has a short form
.PHONY: test-console
test-console: begin
	@scripts/setup --tests --console
	SCREENSHOTS=$(TARGET_DIR)/console/screenshots $(RUN_TESTS) --suite long -p console

## make test    set up, build, and run the tests: units, tidy, simulated clusters, real clusters, the console
.PHONY: test
test: test-programs
	@$(RUN_TESTS)

# The tools are mostly downloads, so they are installed while the compiler works.
INSTALL_TOOLS := $(STEP) "system packages of the tests" scripts/setup --tests --console && \
	$(STEP) "Kafka clients" scripts/stock-clients $(STOCK_CLIENTS) && $(STEP) "Playwright" $(CONSOLE) install
.PHONY: test-programs
test-programs: timed-setup
	@{ $(INSTALL_TOOLS); } & $(STEP) "build muster and the tests" $(CARGO) build --workspace --tests; \
		built=$$?; wait $$! && exit $$built
	@[ ! -e $(ENGINE) ] || { scripts/setup --sql && $(BUILD_ENGINE); }

## make test-all   every suite that CI leaves out, for hours; it continues an interrupted run, unless you add FRESH=1
.PHONY: test-all
test-all: setup
	@$(CARGO) xtask test-all $(if $(FRESH),--fresh) $(if $(FULL),--full) $(ONLY)

## make test-long   the long tests, and the long forms of those of logins, TLS, Erlang clusters and operations
.PHONY: test-long
test-long: export TEST_LONG = 1
test-long: test-programs
	@scripts/setup --monitoring
	@scripts/setup --s3 || echo "the test with SeaweedFS will fail; the others do not need it"
	@$(INSTALL_REFERENCES)
	@$(RUN_TESTS) --suite long; long=$$?; \
		$(RUN_TESTS) -p testkit -p compose cluster::access:: cluster::beam:: cluster::operate:: compared:: && exit $$long

## make test-vms   images, programs, networks, disks and failover with real guests; `make test` has a short form
.PHONY: test-vms
test-vms: begin
	@scripts/setup --vms
	@$(STEP) "BuildKit and the images of the example" scripts/project-images $(TARGET_DIR)/project-images
	@$(RUN_TESTS) --suite vms -p testkit --jobs $$(nproc)

## make interop   stock Kafka clients, Streams, Connect and tools against muster; `make test` has a short form
.PHONY: interop
interop: begin stock-clients
	TEST_INTEROP=1 $(RUN_TESTS) --suite long --and-short -p testkit --jobs $$(nproc) stock_clients::

## make test-apache-kafka   run the tests of stock clients against Apache Kafka instead of muster
.PHONY: test-apache-kafka
test-apache-kafka: begin stock-clients
	TEST_APACHE_KAFKA=1 $(RUN_TESTS) --suite long --and-short -p testkit --jobs 1 stock_clients::

# Long runs are worth an optimized simulator.
SIMULATOR := $(TARGET_DIR)/soak/muster-sim
.PHONY: simulator
simulator:
	MUSTER_COMMIT=$$(git describe --always --dirty --abbrev=12) $(CARGO) build --profile soak -p sim --no-default-features

## make plants  have the simulator find each planted mistake, and note the seeds in crates/sim/tests/fixtures/plants.md
.PHONY: plants
plants:
	$(CARGO) run -p sim --bin muster-sim -- plants --page crates/sim/tests/fixtures/plants.md

## make test-scale   30 and 100 real nodes, 512 simulated ones, and an upgrade of 15; NODES="30" for other real sizes
# No query runs, so this takes a release build without the query engine, which takes longest to build.
# All simulated nodes share one heap. The allocator collects it less often, because each time adds 10 ms to some node's turn.
RELEASE := $(call binary,release)
.PHONY: test-scale
test-scale: test-programs
	$(CARGO) build --release -p muster -p sim --bin muster --bin muster-sim
	failed=0; MUSTER_BIN=$(RELEASE) $(RUN_TESTS) --suite scale -p testkit || failed=1; \
		MUSTER_BIN=$(RELEASE) $(CARGO) run -p testkit --example scale -- $(NODES) || failed=1; \
		MIMALLOC_GENERIC_COLLECT=1000000 $(RELEASE)-sim scale --nodes 512 && exit $$failed

## make soak-sim   the simulator over SOAK_SEEDS seeds (10000) of 60 virtual seconds, half on 3 nodes, half on 5
SOAK_SEED ?= 1
# Runs one in $(1) of the seeds, with the flags $(2).
simulate = $(SIMULATOR) run --seed $(SOAK_SEED) --seeds $$(($(SOAK_SEEDS) / $(1))) --nodes $$nodes \
	--keep-going $(2) || failed=1
.PHONY: soak-sim
soak-sim: simulator
	failed=0; for nodes in 3 5; do \
		$(call simulate,2,--seconds 60 --locks --marks); \
		$(call simulate,10,--seconds 60 --compaction --transactions); \
		$(call simulate,10,--seconds 20 --rot --faults transfer); \
		$(call simulate,10,--seconds 60 --compaction --transactions --engines 3); \
		$(call simulate,10,--seconds 90 --clients 1 --failover); \
		$(call simulate,20,--seconds 60 --clients 1 --moves); \
		$(call simulate,20,--seconds 60 --clients 0 --moves --faults drift); \
		$(call simulate,20,--seconds 30 --background --batch); \
		$(call simulate,20,--seconds 60 --clients 0 --background --sleep); \
		$(call simulate,20,--seconds 30 --clients 1 --background --volumes); \
		$(call simulate,20,--seconds 30 --clients 1 --background --links); \
		$(call simulate,20,--seconds 30 --background --transactions); \
		$(call simulate,50,--seconds 30 --background --queries --compaction --transactions); \
	done; \
	nodes=5; $(call simulate,10,--seconds 30 --clients 1 --background --balance --tiers); \
	nodes=12; $(call simulate,20,--seconds 30 --clients 4); exit $$failed

## make fuzz    each decoder under libFuzzer for FUZZ_SECONDS (60); FUZZ="request batch" for some
FUZZ_SECONDS ?= 60
.PHONY: fuzz
fuzz:
	scripts/fuzz $(FUZZ_SECONDS) $(FUZZ)

## make bench   measure start, throughput and VMs with a release build (docs/performance.md)
.PHONY: bench
bench: setup
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example figures
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example vms

## make soak-consensus   real clusters under load and failures, about 65 minutes (SOAK="kills --kills 5" for a part)
SOAK ?=
.PHONY: soak-consensus
soak-consensus:
	@$(MAKE) --no-print-directory flow || echo "the scenario busy needs a current Go, and will fail; the others do not need it"
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example soak -- $(SOAK)

## make bench-jobs   clones, share groups beside Apache Kafka, a VM per record; or parts: PARTS="clones queues replicated each waiting"
.PHONY: bench-jobs
bench-jobs: stock-clients
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example jobs -- $(KAFKA_JARS) $(PARTS)

## make bench-apps   failed requests during updates, drains and a node's death; the HTTP entrance beside nginx
.PHONY: bench-apps
bench-apps: setup
	command -v nginx >/dev/null && command -v wrk >/dev/null || apt-get install -y -q --no-install-recommends nginx-light wrk
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example apps

## make bench-paths   the entrance beside nginx and HAProxy, and a guest's network beside passt; needs root; PARTS="entrance guestnet"
.PHONY: bench-paths
bench-paths:
	@scripts/setup --passt
	for program in nginx haproxy wrk iperf3 jq; do command -v $$program >/dev/null || \
		apt-get install -y -q --no-install-recommends $$program || exit; done
	$(CARGO) build --profile $(BUILD_PROFILE) -p entrance -p guestnet --examples
	PATH=$(TARGET_DIR)/passt/bin:$$PATH scripts/bench-paths $(dir $(BUILT))examples $(PARTS)

## make bench-links   a link's rate beside that of a producer, its lag, and the time of a promotion
.PHONY: bench-links
bench-links: setup
	@scripts/setup --tests
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example links

## make bench-records   the share of a new node, and tiers in SeaweedFS; MB=3000 makes the tiered topic smaller
.PHONY: bench-records
bench-records: setup
	@scripts/setup --tests --s3
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example records -- $(MB)

## make bench-volumes   replicated volumes beside Ceph, qemu-nbd and a partition; or parts: PARTS="rates faults"
.PHONY: bench-volumes
bench-volumes: setup
	command -v fio >/dev/null && command -v ceph-osd >/dev/null || \
		apt-get install -y -q --no-install-recommends fio ceph-mon ceph-osd ceph-common
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example volumes -- $(PARTS)

## make bench-moves   the time and the pause of a live move, beside bare QEMU; ROUNDS=... for another number than 25
.PHONY: bench-moves
bench-moves: setup
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example moves -- $(ROUNDS)

## make bench-projects   builds, waking and growing; CORPUS=... is a list of Compose files that are also tried
.PHONY: bench-projects
bench-projects:
	@scripts/setup --vms
	scripts/project-images $(TARGET_DIR)/project-images
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run -p testkit --example projects -- $(CORPUS)

## make bench-consensus   compare muster with etcd: puts and linearizable gets, three nodes each
.PHONY: bench-consensus
bench-consensus: setup
	command -v etcd >/dev/null || { echo "installing etcd-server (Debian): what muster is compared with"; \
		apt-get install -y -q --no-install-recommends etcd-server; }
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example consensus

## make bench-kafka   compare muster with Apache Kafka and a minimal broker; KAFKA=short, or parts: KAFKA="3 16k rounds=1"
KAFKA_JARS := $(STOCK_CLIENTS)/java
.PHONY: bench-kafka
bench-kafka: stock-clients flow
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example kafka -- $(KAFKA_JARS) $(KAFKA)

## make bench-sql   queries and searches over 20 million records, beside DuckDB; RECORDS=... for another number
.PHONY: bench-sql
bench-sql: setup
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(QUERY) bench $(RECORDS)

## make bench-beam   what watching Erlang nodes costs; 70 minutes, or parts: BEAM="top idle=60 polling=600"
.PHONY: bench-beam
bench-beam:
	@scripts/setup --tests
	$(BUILD_DIST)
	MUSTER_BIN=$(DIST) $(CARGO) run --release -p testkit --example beam -- $(BEAM)

## make ci      what must pass before a change lands: formatting, `make check-console`, clippy, `make sql`, `make test`
# Clippy runs as the compiler, and the examples are built so that it sees them. The libraries are those of every other command.
# Incremental caches would add a third to the time of this build.
.PHONY: ci
ci: export CARGO_INCREMENTAL = 0
ci: export RUSTC_WORKSPACE_WRAPPER = $(CURDIR)/scripts/clippy
ci: timed-setup
	@$(STEP) "system packages of the queries" scripts/setup --sql
	@$(INSTALL_REFERENCES)
	@$(STEP) "formatting" $(CARGO) fmt --all --check
	@$(CARGO) fmt --manifest-path query/Cargo.toml --check
	@{ $(INSTALL_TOOLS) && $(STEP) "check the console" $(CONSOLE) check && \
			$(STEP) "check the tests of queries" env $(QUERY) check; } & \
		$(STEP) "build and lint everything" $(CARGO) build --workspace --all-targets && $(BUILD_ENGINE); \
		built=$$?; wait $$! && exit $$built
	@$(MAKE) --no-print-directory test
