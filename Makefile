# Run `make help` for the list of targets.
#
# SEEDS (the number of seeds) and SEED (the first seed) are passed to randomized tests as
# LOCKD_SEEDS and LOCKD_SEED.

SHELL       := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

export GOTOOLCHAIN := local
# With -trimpath, all clones and the builds of earlier releases share the build cache.
export GOFLAGS     := $(strip $(filter-out -mod=% -trimpath,$(GOFLAGS)) -mod=readonly -trimpath)
# Only the race detector needs a C compiler.
export CGO_ENABLED := 0

GO       ?= go
LINT     := bin/golangci-lint
TIMEOUT  ?= 10m

# MODULES lists the nested modules, whose dependencies must stay out of the main module.
MODULES := $(patsubst %/go.mod,%,$(filter-out tools/go.mod,$(wildcard */go.mod)))

# seeds expands to the seed variables for a test run. $(1) is the default number of seeds; if it
# and SEEDS are both empty, each test uses its own default.
seeds = $(if $(or $(SEEDS),$(1)),LOCKD_SEEDS=$(or $(SEEDS),$(1))) $(if $(SEED),LOCKD_SEED=$(SEED))

# select expands to the variable $(1)-$(SUITE), or to $(1)-$(2) if SUITE is empty.
select = $(or $($(1)-$(or $(SUITE),$(2))),$(error unknown SUITE "$(SUITE)" for make $(1); see make help))

.PHONY: help build run test race sim soak check api fix manual bench bench-locks release clean

help:
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{ printf "  %-12s %s\n", $$1, $$2 }'

build: ## Build bin/lockd
	$(GO) build -o bin/lockd ./cmd/lockd

run: build ## Run a three-node demo with failovers (RUNFLAGS=-once exits afterward)
	$(GO) run ./internal/demo -lockd bin/lockd $(RUNFLAGS)

# The slowest packages come first, so that the other packages run while they wait.
PACKAGES ?= ./internal/test/endurance ./internal/test/rolling ./lockd ./cmd/lockd/... ./client/... ./lockd/... ./internal/test/... ./...

# Many tests mostly wait, so more of them run at once than a small machine has cores. -shuffle
# disables the test cache, and is therefore not the default.
TESTFLAGS = -p=4 -timeout=$(TIMEOUT) $(if $(SHUFFLE),-shuffle=$(SHUFFLE))

# The compiler, the linters and the tests all allocate heavily, but have small heaps.
test race sim check: export GOGC ?= 400

test: ## Run the tests (PACKAGES=./raft/... selects packages, SHUFFLE=on or a seed changes the order)
	$(call seeds) $(GO) test -parallel=8 $(TESTFLAGS) $(PACKAGES)

# By default the race detector runs on the packages that import one of CONCURRENT, in their code or
# their tests. NO_RACE lists the exceptions, which are simulators or mainly run other programs.
CONCURRENT := sync|sync/atomic|context|testing/synctest|[^ ]*/testcluster
NO_RACE    := internal/test/(lint|mutants|typecompat|sim|rolling|endurance)|raft/rafttest
NO_RACE    := $(NO_RACE)|client/(java|python|typescript)|examples/[^ ]*
IMPORTS    := {{.ImportPath}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}}
racing      = $$($(GO) list -f '$(IMPORTS)' $(PACKAGES) | \
	grep -E ' ($(CONCURRENT))( |$$)' | cut -d ' ' -f 1 | grep -vE '/($(NO_RACE))$$')

# -cpu=1 avoids a crash in Go 1.25 and 1.26: all timers of a synctest bubble share one race
# detector context, which two threads must not use concurrently. The detector analyzes the
# happens-before order, so it also finds races on a single processor. Tests that shared that
# processor would starve each other's nodes into elections, hence -parallel=1.
race: export CGO_ENABLED := 1
# The largest package runs for about six minutes, and for twice as long on a busy machine.
race: TIMEOUT := 20m
# By default each process sleeps for a second when it exits, and the tests start hundreds.
race: export GORACE ?= atexit_sleep_ms=0
race: ## Run the tests under the race detector (PACKAGES selects packages)
	$(call seeds) $(GO) test -race -cpu=1 -parallel=1 -short $(TESTFLAGS) \
		$(if $(filter file,$(origin PACKAGES)),$(racing),$(PACKAGES))

sim-service := ./internal/test/sim/
sim-raft    := ./raft/rafttest/
sim: ## Run a simulator (SUITE=service|raft SEEDS=200 SEED=1)
	@# go test -run succeeds if no test matches, so awk checks that one ran.
	$(call seeds,200) $(GO) test -count=1 -v -run '^TestSim' -timeout=24h $(call select,sim,service) | \
		awk '/^=== / { ran = 1; next } !/--- PASS: .*seed=/ { print; fflush() } END { exit !ran }'

soak: ## Run the long test suites (SUITE=list describes them; some need root)
	@tools/soak.sh $(SUITE)

check: $(LINT) api ## Check formatting, lint, types, go.mod files and API compatibility
	$(LINT) fmt --diff
	$(LINT) config verify
	for m in . $(MODULES); do (cd $$m && $(CURDIR)/$(LINT) run --allow-serial-runners ./...); done
	for m in . $(MODULES); do $(GO) mod tidy -C $$m -diff; done
	$(GO) mod verify
	$(GO) run ./internal/test/mutants -list >/dev/null
	for os in darwin windows; do GOOS=$$os $(GO) vet ./client/...; done
	client/java/check.sh
	client/python/check.sh
	@if [ -d node_modules ]; then \
		node_modules/.bin/tsc -p internal/frontend/webui && npm run --silent check; \
	else \
		echo 'skipping the JavaScript and TypeScript checks: run npm ci first'; [ "$${CI:-}" != true ]; \
	fi
	@if [ -d node_modules ] && [ -d bench/node_modules ]; then \
		npm run --silent --prefix bench check; \
	else \
		echo 'skipping the TypeScript benchmark: run npm ci here and in bench first'; [ "$${CI:-}" != true ]; \
	fi

api: bin/apidiff ## Compare the exported Go API with the latest release (OLD=releases for all, or OLD=COMMIT)
	tools/api.sh $(OLD)

fix: $(LINT) ## Format the source and apply automatic lint fixes
	$(LINT) fmt
	$(LINT) run --fix ./...

# The example trace in docs/monitoring.md differs in every run, so it is regenerated separately:
# REWRITE=1 go test ./cmd/lockd -run TestTracingRecipe
# Two packages rewrite docs/metrics.md, hence -p=1.
manual: ## Regenerate the generated sections of the docs
	REWRITE=1 $(GO) test -count=1 -p=1 -run '(Page|AreDocumented|Specification)$$' -skip TracingRecipe \
		./cmd/lockd ./cmd/lockd/internal/gatewaycmd ./lockd ./internal/observability/metrics ./internal/protocol/wire
	REWRITE=1 $(GO) test -C integrations -count=1 -run 'Generated$$' ./kubernetes ./monitoring

bench-locks     := ./locks
bench-growth    := ./locks -growth ../docs/growth.svg
bench-failover  := ./failover
bench-consensus := ./consensus
bench: ## Compare with other systems (SUITE=locks|growth|failover|consensus BENCHFLAGS=-help)
	$(GO) run -C bench $(call select,bench,consensus) $(BENCHFLAGS)

bench-locks: ## Measure the published results and redraw docs/benchmarks.svg (about 35 minutes; BENCHFLAGS=-only=REGEXP)
	$(GO) run -C bench ./locks -chart ../docs/benchmarks.svg $(BENCHFLAGS)

release: bin/nfpm ## Build the release artifacts of HEAD (PLATFORMS=linux/amd64,java OUT=bin/release)
	$(GO) build -C packaging -o ../bin/make-release ./cmd/release
	bin/make-release -version '$(VERSION)' -platforms '$(PLATFORMS)' -out '$(or $(OUT),bin/release)' $(RELEASEFLAGS)

clean: ## Remove build output
	rm -rf bin

# Tools are built from source, at the versions pinned in tools/go.mod and packaging/go.mod. Unlike
# go build, go tool keeps the linked program in the build cache.
$(LINT) bin/apidiff: tools/go.mod tools/go.sum
	mkdir -p bin && cp "$$($(GO) tool -modfile=tools/go.mod -n $(@F))" $@

bin/nfpm: packaging/go.mod packaging/go.sum
	mkdir -p bin && cp "$$($(GO) tool -C packaging -n $(@F))" $@
