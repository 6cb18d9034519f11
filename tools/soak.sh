#!/usr/bin/env bash
# Runs the test suites that are too slow for `make test-all` or need more than Go. `make soak` calls it.
#
#   soak.sh [SUITE...]    run these suites, or all of them
#   soak.sh list          describe the suites and their variables
#
# Every run uses a new SEED unless one is given. All suites together take hours on two cores.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
self=tools/soak.sh
export GOTOOLCHAIN=local CGO_ENABLED=0
go=${GO:-go}

fail() {
	echo "soak: $*" >&2
	exit 1
}

need_root() { ((EUID == 0)) || fail 'this suite mounts file systems or creates network namespaces: run it as root'; }

# run_tests PATTERN PACKAGE... runs the matching tests. Unlike go test, it fails if none match.
run_tests() {
	"$go" test -count=1 -v -timeout=24h -run "$1" "${@:2}" |
		awk '{ print; fflush() } /^=== RUN/ { ran = 1 } END { if (!ran) { print "soak: no test ran"; exit 1 } }'
}

# busy COMMAND... runs a command while a loop competes with it for each processor.
busy() (
	trap 'kill $(jobs -p)' EXIT
	for _ in $(seq "$(getconf _NPROCESSORS_ONLN)"); do
		while :; do :; done &
	done
	"$@"
)

suite_order() { # make test-all in random orders, every second time on a busy machine: RUNS=4 PACKAGES=./...
	local run command status=0
	for ((run = 0; run < ${RUNS:-4}; run++)); do
		command=(make test-all SHUFFLE=$((SEED + run)) SEED=)
		((run % 2 == 0)) || command=(busy "${command[@]}")
		echo "order: ${command[*]}"
		(unset LOCKD_SEED && "${command[@]}") || status=1
	done
	return "$status"
}

suite_random() { # every feature combined, on real nodes with faults and fake time: SEEDS=500
	LOCKD_SEEDS=${SEEDS:-500} run_tests '^TestRandomWorkload$' ./internal/test/acceptance/
}

suite_operator() { # the manual's procedures in random order, on fake time: SEEDS=300
	LOCKD_SEEDS=${SEEDS:-300} run_tests '^TestOperator$' ./internal/test/operator/
}

suite_sim() { # the service and Raft simulators: SEEDS=1000
	make sim SUITE=service SEEDS="${SEEDS:-1000}" SEED="$SEED"
	make sim SUITE=raft SEEDS="${SEEDS:-1000}" SEED="$SEED"
}

suite_properties() { # the lock table against its reference model, with new cases: RUNS=5000
	LOCKD_HISTORIES=${RUNS:-5000} RAPID_SEED=$SEED run_tests . ./internal/test/model/
}

suite_chaos() { # random network faults and restarts on fake time: RUNS=30
	LOCKD_RUNS=${RUNS:-30} LOCKD_SEEDS=${SEEDS:-} \
		run_tests '^Test(Chaos|RollingRestart|RestartStorm|UnreliableNodes|RandomFaults)$' \
		./internal/test/acceptance/ ./client/go/ ./client/go/cron/
}

suite_acceptance() { # failures known from other lock services: RUNS=300 SESSIONS=1000 PAUSE=10 PERIODS=200
	LOCKD_RUNS=${RUNS:-300} LOCKD_SESSIONS=${SESSIONS:-1000} LOCKD_PAUSE=${PAUSE:-10} LOCKD_PERIODS=${PERIODS:-200} \
		run_tests '^TestPitfall' ./internal/test/acceptance/
}

suite_mutants() { # every planted bug must fail its test: PART=0/4 for a quarter
	# The number of seeds that a planted bug needs is counted from the first one.
	# With CI=true, a test that lacks a program fails. A skipped test would let its bugs survive.
	env -u LOCKD_SEED RAPID_SEED=1 CI=true GOGC=400 "$go" run ./internal/test/mutants -part "${PART:-0/1}"
}

# FUZZTIME should be a count: with a duration, go test fails at random (go.dev/issue/75804).
# By default, go test spends a minute on minimizing each large input that adds coverage.
suite_fuzz() { # every fuzz target, with new inputs: FUZZTIME=20000x
	local targets file name
	targets=$(git grep -oE '^func Fuzz\w+' -- '*_test.go' ':!*/testdata/*') || fail 'no fuzz target found'
	while IFS=': ' read -r file _ name; do
		echo "$file $name"
		"$go" test -C "${file%/*}" -run '^$' -fuzz "^$name\$" -fuzztime "${FUZZTIME:-20000x}" \
			-fuzzminimizetime 100ms -timeout=24h </dev/null
	done <<<"$targets"
}

suite_disk() { # power cuts; full, failing and slow disks; starved and partitioned hosts; needs root
	need_root
	LOCKD_ROOT=1 run_tests '^Test(Disk|Host)' ./raft/... ./internal/storage/checkpoint/ \
		./internal/test/{faultfs,testdisk,endurance,acceptance,nemesis}/
}

suite_nemesis() { # nodes and clients on separate hosts under every fault: TIME=3m NODES=9 RACE=-race; needs root
	need_root
	[[ ${NODES:-5} == [59] ]] || fail "invalid NODES=$NODES: use 5 or 9"
	local overlay
	overlay=$("$go" run ./internal/test/clockskew/cmd bin/_clockskew)
	[[ -z ${RACE:-} ]] || export CGO_ENABLED=1
	LOCKD_ROOT=1 LOCKD_NEMESIS=${TIME:-3m} run_tests '^TestNemesis' ${RACE:+"$RACE"} -overlay="$overlay" \
		-tags="clockskew${NODES:+,nodes$NODES}" ./internal/test/nemesis/
}

suite_partition() { # five ways to isolate a minority and its clients: TIME=10s each; needs root
	need_root
	LOCKD_ROOT=1 LOCKD_PARTITION=${TIME:-10s} run_tests '^TestHostPartition' ./internal/test/nemesis/
}

suite_endurance() { # kill all nodes under load, and cut their power: KILLS=5 CUTS=3; needs root
	need_root
	LOCKD_ROOT=1 LOCKD_KILLS=${KILLS:-5} LOCKD_POWER_CUTS=${CUTS:-3} run_tests . ./internal/test/endurance/
}

suite_leaks() { # a new leader every minute of cluster time; no resource may grow: HOURS=4
	LOCKD_HOURS=${HOURS:-4} run_tests '^TestNoLeaks' ./internal/test/endurance/
}

suite_starvation() { # CPU-starved nodes must keep their leader: TIME=30s
	LOCKD_BUSY=${TIME:-30s} run_tests '^TestBusy' ./internal/test/endurance/
}

suite_rolling() { # restart and replace five nodes under load; no request may fail: ROUNDS=1
	LOCKD_ROLLING=${ROUNDS:-1} run_tests '^Test(Restart|Replace)' ./internal/test/rolling/
}

suite_service() { # the web service's replicas through a deploy, a leader kill, slow disks and an outage; CPU with CALLERS=10000: ONLY=go; needs root
	need_root
	LOCKD_ROOT=1 LOCKD_SERVICE=1 run_tests "^TestReplicas\$/${ONLY:-}" ./internal/test/service/
	LOCKD_CALLERS=${CALLERS:-10000} run_tests '^Test(Go|Scenarios)$/^burst$|^TestTypeScript$/^scenarios$/^burst$' -p=1 \
		./internal/test/clients/ ./client/{python,typescript,java}/
}

suite_keyring() { # rotate the gossip key under load, interrupted at each step: ROUNDS=1
	LOCKD_ROLLING=${ROUNDS:-1} run_tests '^TestKeys' ./internal/test/rolling/
}

suite_outage() { # stop all five nodes and start them in any order: ROUNDS=3
	LOCKD_ROLLING=${ROUNDS:-3} run_tests '^TestOutage' ./internal/test/rolling/
}

suite_upgrade() { # the latest release: its docs, clients and CLI; upgrade under load, and roll back: SHORT=1 OLD=COMMIT
	LOCKD_OLD=${OLD:-latest} run_tests '^Test(Mixed|Released)' -p=1 -parallel=8 ${SHORT:+-short} \
		./internal/test/{rolling,releases}/
}

suite_runtimes() { # the shared scenarios on Python 3.9 and 3.14, and the newest Node.js, Bun and Deno: RUNTIMES=bun
	# shellcheck disable=SC2086 # RUNTIMES is a list
	tools/runtimes.sh ${RUNTIMES:-}
}

suite_platforms() { # the Windows build under Wine, and the code for macOS and FreeBSD on Linux: ONLY=windows|bsd; needs root
	need_root
	tools/platforms.sh ${ONLY:+"$ONLY"}
}

suite_bench() { # the tests of the benchmarks
	"$go" test -C bench -count=1 -p=4 -parallel=8 ./...
}

suite_bootstrap() { # five nodes form a cluster amid crashes and partitions: RUNS=30 on fake time, PROCESSES=3
	LOCKD_FORMING=${RUNS:-30} run_tests '^TestBootstrapRaces$' ./lockd/
	LOCKD_FORMING=${PROCESSES:-3} run_tests '^TestBootstrapWithProcesses$' ./cmd/lockd/internal/servecmd
}

suite_snapshot() { # send a 1 GiB snapshot to a new learner under load
	LOCKD_SNAPSHOT_BYTES=1073741824 run_tests '^TestLearnerCatchesUpUnderLoad' ./raft/
}

suite_integrations() { # Kubernetes manifests, alerts, fencing examples, Node.js tools, proxies, schedulers and gateway clients: SHORT=1 DIRS=./redis
	# shellcheck disable=SC2086 # DIRS is a list
	"$go" test -C integrations -count=1 -p=4 -parallel=4 ${SHORT:+-short} -skip '^TestScenarios$' \
		${DIRS:-./fencing ./kubernetes ./leases ./monitoring ./nodejs ./proxy ./redis ./schedulers}
}

suite_kubernetes() { # rollouts, drains and recovery with a real control plane: ONLY=REGEXP; needs root
	need_root
	LOCKD_ROOT=1 "$go" test -C integrations -count=1 -v -timeout=1h -parallel=4 -run "^TestScenarios\$/(${ONLY:-})" ./kubernetes/
}

suite_systemd() { # the package, the manual and a worker on hosts that run systemd: ONLY='SCENARIO...' STEPS=50; needs root
	need_root
	# shellcheck disable=SC2086 # ONLY is a list
	STEPS=${STEPS:-50} packaging/test/systemd/run.sh ${ONLY:-}
}

suite_gevent() { # the Python client: the shared scenarios under gevent, and every way to patch gevent and eventlet
	LOCKD_TEST_GEVENT=1 run_tests '^(TestGreenlets|TestScenariosUnderGevent)$' ./client/python/
}

suite_browser() { # the web UI in Chromium
	LOCKD_BROWSER=chromium "$go" test -C integrations -count=1 -parallel=4 ./browser/
}

suite_firefox() { # the web UI in Firefox: ONLY=REGEXP
	cd integrations
	LOCKD_BROWSER=firefox run_tests "${ONLY:-.}" -parallel=2 ./browser/
}

suite_install() { # build a release, install it and the clients by every method, and use each: SHORT=1; needs root
	make bin/nfpm
	"$go" test -C packaging -count=1 ./cmd/release
	packaging/test/install.sh ${SHORT:+--short}
}

describe() { sed -nE 's/^suite_(\w+)\(\) \{ # /\1\t/p' "$self"; }

case ${1-} in
list)
	describe | awk -F '\t' '{ printf "  %-13s %s\n", $1, $2 }'
	exit
	;;
--run) # Run one suite in a separate process, so that any failed command ends that suite only.
	set -e
	"suite_$2"
	exit
	;;
esac

# shellcheck disable=SC2046 # suite names contain no spaces
(($# > 0)) || set -- $(describe | cut -f1)
for suite; do
	declare -F "suite_$suite" >/dev/null || fail "unknown suite \"$suite\" (make soak SUITE=list shows all)"
done

export SEED=${SEED:-$((RANDOM * 32768 + RANDOM + 1))}
export LOCKD_SEED=$SEED
echo "soak: SEED=$SEED"
source tools/stages.sh
use_ci_tools
for suite; do
	run_stage "$suite" 0 0 "$self" --run "$suite"
done
finish
