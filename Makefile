# Everything a contributor and the continuous integration run. `make help` lists the targets.
#
# SEEDS (how many) and SEED (the first) reach the simulators as LOCKD_SEEDS and LOCKD_SEED.

SHELL       := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

export GOTOOLCHAIN := local
export GOFLAGS     := $(strip $(filter-out -mod=%,$(GOFLAGS)) -mod=readonly)
# Only the race detector needs a C compiler.
export CGO_ENABLED := 0

GO       ?= go
LINT     := bin/golangci-lint
SHUFFLE  ?= on
TIMEOUT  ?= 10m

# Packages with code that a client imports: they build everywhere.
CLIENT := ./client/...
# Modules of their own, with dependencies that the main module must not have.
MODULES := $(patsubst %/go.mod,%,$(filter-out tools/go.mod,$(wildcard */go.mod)))

# seeds hands SEEDS and SEED to the tests; without them, or with $(1), each test takes its own number.
seeds = $(if $(or $(SEEDS),$(1)),LOCKD_SEEDS=$(or $(SEEDS),$(1))) $(if $(SEED),LOCKD_SEED=$(SEED))

# must-match fails when no test of package $(2) matches the pattern $(1), which `go test -run` would take for a success.
must-match = names=$$($(GO) test -list '$(1)' $(2)) || { echo "$$names"; exit 1; }; \
	grep -qE '^(Test|Fuzz)' <<<"$$names" || { echo "no test matches '$(1)' in $(2)"; exit 1; }

.PHONY: help
help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{ printf "  %-14s %s\n", $$1, $$2 }'

## Style and rules.

.PHONY: check
check: format lint tidy rules portable api page clients ## format, lint (including vet), go.mod, the house rules, released interfaces, the page and the clients

.PHONY: format
format: $(LINT) # what is not formatted is printed; `make fix` mends it
	$(LINT) fmt --diff

.PHONY: fix
fix: $(LINT) ## format the source, and apply what the linters can mend
	$(LINT) fmt
	$(LINT) run --fix ./...

.PHONY: lint
lint: $(LINT)
	$(LINT) config verify
	$(LINT) run --allow-serial-runners ./...
	for m in $(MODULES); do (cd $$m && ../$(LINT) run --allow-serial-runners ./...); done

.PHONY: tidy
tidy:
	$(GO) mod tidy -diff
	for m in $(MODULES); do (cd $$m && $(GO) mod tidy -diff); done
	$(GO) mod verify

.PHONY: rules
rules: # the house rules, and tables of mutants that still fit the source
	$(GO) test -count=1 ./internal/test/lint/ ./internal/test/mutants/
	$(GO) run ./internal/test/mutants -list >/dev/null

.PHONY: portable
portable:
	for os in darwin windows; do CGO_ENABLED=0 GOOS=$$os $(GO) vet $(CLIENT); done

.PHONY: api
api: bin/apidiff ## compare the exported Go API with that of every release
	tools/api.sh

bin/apidiff: tools/go.mod tools/go.sum
	$(GO) build -modfile=tools/go.mod -o $@ golang.org/x/exp/cmd/apidiff

# with-npm runs $(1) if `npm ci` has installed the tools that package.json names.
with-npm = if [ -d node_modules ]; then $(1); else echo '$@: scripts are not checked; run npm ci first'; [ "$${CI:-}" != true ]; fi

.PHONY: page
page: ## check the types in the scripts of the page
	@$(call with-npm,node_modules/.bin/tsc -p internal/frontend/webui)

.PHONY: clients
clients: ## check types, lint and format of the Python and TypeScript clients
	client/python/check.sh
	@$(call with-npm,npm run --silent check)

# The linter is pinned by tools/go.mod and built from source: no download of a binary, no version of somebody's machine.
.PHONY: tools
tools: $(LINT) bin/apidiff ## build the pinned tools into bin/
$(LINT): tools/go.mod tools/go.sum
	$(GO) build -modfile=tools/go.mod -o $@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint

# The trace on the page about monitoring changes with every run; REWRITE=1 go test ./internal/observability/telemetry writes it.
.PHONY: manual
manual: ## write the generated parts of docs/ and of the protocol anew, from the code
	REWRITE=1 $(GO) test -count=1 -run '(Page|AreDocumented|Specification)$$' ./cmd/lockd ./lockd ./internal/observability/metrics ./internal/protocol/wire
	cd integrations && REWRITE=1 $(GO) test -count=1 -run 'Generated$$' ./kubernetes ./monitoring

.PHONY: build
build: ## compile everything, the tests included
	$(GO) build ./...
	$(GO) test -run '^$$' ./... >/dev/null

## Tests.

.PHONY: test
test: ## all tests and the committed fuzz corpus, in random order: SHUFFLE=1 fixes the order
	$(call seeds) $(GO) test -shuffle=$(SHUFFLE) -timeout=$(TIMEOUT) ./...

# One processor for each test: in Go 1.25 and 1.26 all timers of a bubble share one state of the detector, and two threads in it at
# once end the process. The detector looks at the order of events, which one processor shows as well.
UNRACED := internal/test/(lint|mutants|model|rolling|endurance|browser)|lockd/locktable|session|internal/(replication/history|storage/incarnation)|client/(python|typescript)|examples/.*
.PHONY: race
race: export CGO_ENABLED := 1
# By default each process sleeps for a second when it exits, and the tests start hundreds.
race: export GORACE ?= atexit_sleep_ms=0
race: ## the tests under the race detector, with few seeds; not those of code without goroutines, nor those that run other programs
	$(call seeds,10) $(GO) test -race -cpu=1 -short -shuffle=$(SHUFFLE) -timeout=$(TIMEOUT) \
		$$($(GO) list ./... | grep -vE '/($(UNRACED))$$')

.PHONY: sim
sim: ## the simulator of the whole service: SEEDS=200 SEED=1
	@$(call must-match,^TestSim,./internal/test/sim/)
	$(call seeds,200) $(GO) test -count=1 -v -run '^TestSim' -timeout=24h ./internal/test/sim/

.PHONY: sim-raft
sim-raft: ## the simulator of raft: SEEDS=200 SEED=1
	@$(call must-match,^TestSim,./raft/rafttest/)
	$(call seeds,200) $(GO) test -count=1 -v -run '^TestSim' -timeout=24h ./raft/rafttest/

.PHONY: upgrade
upgrade: ## upgrade each release to this build under load, roll back and upgrade again: SHORT=1 for three nodes; OLD=COMMIT
	@$(call must-match,^TestMixed,./internal/test/rolling/)
	LOCKD_OLD='$(or $(OLD),releases)' $(GO) test $(if $(SHORT),-short) -count=1 -v -run '^TestMixed' -timeout=$(TIMEOUT) ./internal/test/rolling/

.PHONY: soak
soak: ## the random and real-time campaigns: SUITE=nemesis for one, SUITE=list to describe them; some need root
	@tools/soak.sh $(SUITE)

## Programs.

.PHONY: run
run: ## three nodes, two workers and a lock; a worker and the leader are killed; RUNFLAGS=-once ends after it
	$(GO) build -o bin/lockd ./cmd/lockd
	$(GO) run ./internal/demo -lockd bin/lockd $(RUNFLAGS)

.PHONY: integrations
integrations: ## the tests of what joins lockd with other systems, in a module of its own
	cd integrations && $(GO) test -timeout=$(TIMEOUT) ./...

.PHONY: bench
bench: ## side by side with other libraries, in a module of its own
	cd bench && $(GO) run ./consensus $(BENCHFLAGS)

.PHONY: bench-locks
bench-locks: ## three nodes of lockd beside three of etcd, in processes of their own: BENCHFLAGS=-quick for a minute
	cd bench && $(GO) run ./locks $(BENCHFLAGS)

.PHONY: failover
failover: ## lose the leader in three ways beside etcd, on hosts of their own: KILLS=50, a quarter of an hour; needs root; FAILOVERFLAGS
	[ "$$(id -u)" = 0 ] || { echo "make failover makes network namespaces: run it as root"; exit 1; }
	cd bench && $(GO) run ./failover -kills $(or $(KILLS),50) $(FAILOVERFLAGS)

.PHONY: bench-growth
bench-growth: ## how cost grows, lockd beside etcd: tables and docs/growth.svg, a quarter of an hour; GROWTHFLAGS=-quick
	cd bench && $(GO) run ./locks -growth ../docs/growth.svg $(GROWTHFLAGS)

## Releases.

.PHONY: release
release: bin/nfpm ## archives, packages, images and SBOMs of the last commit: VERSION=1.2.3 PLATFORMS=linux/amd64 OUT=bin/release
	$(GO) build -C packaging -o ../bin/make-release ./cmd/release
	bin/make-release -version '$(VERSION)' -platforms '$(PLATFORMS)' -out '$(or $(OUT),bin/release)' $(RELEASEFLAGS)

.PHONY: test-install
test-install: bin/nfpm ## build a release, install it and the clients in every way, and take a lock with each: SHORT=1; needs root
	cd packaging && $(GO) test -count=1 -timeout=$(TIMEOUT) ./cmd/release
	packaging/test/install.sh $(if $(SHORT),--short)

bin/nfpm: packaging/go.mod packaging/go.sum
	$(GO) build -C packaging -o ../$@ github.com/goreleaser/nfpm/v2/cmd/nfpm

.PHONY: clean
clean: ## remove what was built
	rm -rf bin
