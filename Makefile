# The commands of this repository. `make` alone lists them; docs/contribute/building.md explains the builds.

export CARGO ?= cargo
TARGET_DIR := $(abspath $(or $(CARGO_TARGET_DIR),target))
$(if $(word 2,$(TARGET_DIR)),$(error make cannot work with the space in "$(TARGET_DIR)": move the clone to a path without one))
# A `build.target-dir` in Cargo's configuration would put the programs where the rules below do not look.
export CARGO_TARGET_DIR := $(TARGET_DIR)
RELEASE := $(TARGET_DIR)/release/muster
DEBUG_ENGINE := $(TARGET_DIR)/debug/muster-query

# Steps note their times in a file, which the end of a run prints. A `make` inside another one adds to that file.
STEPS := $(TARGET_DIR)/steps
STEP := scripts/step $(STEPS)
QUERY := scripts/query $(TARGET_DIR)
CONSOLE := scripts/console $(TARGET_DIR)/console
BUILD_ENGINE := $(STEP) "build the query engine" $(QUERY) install $(DEBUG_ENGINE)

.PHONY: help run test test-all bench build install uninstall package sql console setup ci test-programs writable

help:
	@sed -n 's/^## //p' $(MAKEFILE_LIST)

## make run        set up, build, and run the demo: three nodes, VMs, an app, a volume
run: setup
	@$(STEP) "build muster" $(CARGO) build -p muster
	@[ ! -e $(DEBUG_ENGINE) ] || $(BUILD_ENGINE)
	@$(STEP)
	$(TARGET_DIR)/debug/muster demo

## make test       set up, build, and run the tests; WHAT=vms runs a longer suite, and WHAT=list lists them
test: $(if $(WHAT),,test-programs)
	@$(if $(WHAT),scripts/suite '$(WHAT)' $(ARGS),$(CARGO) xtask test --steps $(STEPS) $(ARGS))

# The tools are mostly downloads, so they are installed while the compiler works.
INSTALL_TOOLS := $(STEP) "system packages of the tests" scripts/setup --tests --console && \
	$(STEP) "Kafka clients" scripts/stock-clients $(TARGET_DIR)/stock-clients && $(STEP) "Playwright" $(CONSOLE) install
test-programs: setup
	@{ $(INSTALL_TOOLS); } & $(STEP) "build muster and the tests" $(CARGO) build --profile test --workspace --tests; \
		built=$$?; wait $$! && exit $$built
	@[ ! -e $(DEBUG_ENGINE) ] || { scripts/setup --sql && $(BUILD_ENGINE); }

## make test-all   run all longer suites, or continue an interrupted run; FULL=1 adds seeds and rounds
test-all: setup
	@$(CARGO) xtask test-all $(if $(filter 1,$(FRESH)),--fresh) $(if $(filter 1,$(FULL)),--full) $(WHAT)

## make bench      measure the release build; WHAT=kafka chooses a benchmark, and WHAT=list lists them
bench:
	@scripts/bench '$(or $(WHAT),nodes)' $(ARGS)

## make build      build the release, target/release/muster: optimized, static, with the query engine
# Only the last step needs the flag, so the other programs of the profile share all libraries with this one.
build:
	engine=$$($(QUERY) build) && MUSTER_QUERY_ENGINE=$$engine \
		$(CARGO) rustc --locked --release -p muster --bin muster -- -C target-feature=+crt-static
	@touch $(RELEASE)
	@echo "built $(RELEASE); \`sudo make install\` installs it"

# After `make build`, `sudo make install` needs no Rust for root.
$(RELEASE): Cargo.toml Cargo.lock $(wildcard query/Cargo.*) $(wildcard console/dist/index.html) $(shell find crates $(wildcard query) \
		-type f '(' -path '*/src/*' -o -name build.rs -o -name Cargo.toml ')' ! -path 'crates/sim/*' ! -path 'crates/testkit/*')
	@command -v $(CARGO) >/dev/null || { \
		echo "$@ is not built yet, or the sources are newer: run \`make build\` as a user who has Rust, then this again" >&2; exit 1; }
	@$(MAKE) --no-print-directory setup build

# A binary from a plain `cargo build --release` lacks the query engine, as the list of its sources shows.
.PHONY: $(if $(shell grep -sL /muster-query $(RELEASE).d),$(RELEASE))

## make install    put the release into PREFIX/bin (/usr/local), and build it first if need be
PREFIX ?= /usr/local
BIN := $(DESTDIR)$(patsubst ~/%,$(HOME)/%,$(PREFIX))/bin
install: writable $(RELEASE)
	install -s -m 755 $(RELEASE) "$(BIN)/muster"
	@echo "installed $(BIN)/muster"

writable:
	@(umask 022 && mkdir -p "$(BIN)" 2>/dev/null) && [ -w "$(BIN)" ] || { \
		echo "cannot write to $(BIN): run \`make build\`, then \`sudo make install\`; or \`make install PREFIX=$$HOME/.local\`" >&2; exit 1; }

## make uninstall  remove it again (the same PREFIX); data directories stay
uninstall:
	rm -f "$(BIN)/muster"

## make package    pack the release, or BINARY=FILE, as a .deb, a tarball and an OCI archive in target/packages
package: setup
	@$(if $(BINARY),,$(MAKE) --no-print-directory build)
	scripts/package $(or $(BINARY),$(RELEASE)) $(TARGET_DIR)/packages

## make sql        add an unoptimized query engine to the builds of `make run` and `make test`
sql: setup
	@$(BUILD_ENGINE)

## make console    build the web console into console/dist, which is committed and becomes part of the binary
console:
	@scripts/setup --console
	$(CONSOLE) build

## make setup      install what building and running muster need (apt), saying what and why
setup:
	@[ $(MAKELEVEL) != 0 ] || rm -f $(STEPS)
	@$(STEP) "system packages" scripts/setup

## make ci         what must pass before a change lands: formatting, lints, `make sql` and `make test`
# No edit follows this build, so incremental caches would only cost time.
ci: export CARGO_INCREMENTAL = 0
ci: setup
	@$(STEP) "system packages of the checks" scripts/setup --sql --console
	@scripts/setup --references || echo "the comparisons with Docker's Compose and PostgreSQL are skipped"
	@$(STEP) "formatting" $(CARGO) fmt --all --check
	@$(STEP) "lint the console" $(CONSOLE) check
	@$(STEP) "lint muster" $(CARGO) clippy --workspace --all-targets -- --deny warnings
	@$(STEP) "lint the query engine" $(QUERY) check
	@$(MAKE) --no-print-directory sql test
