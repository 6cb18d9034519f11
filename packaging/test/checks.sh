# shellcheck shell=bash
# Helper functions for the scripts in this directory.
set -Eeuo pipefail
trap 'echo "FAIL: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR

fail() {
	echo "FAIL: $*" >&2
	exit 1
}

# expect PATTERN COMMAND... fails unless COMMAND succeeds and its output matches the glob PATTERN.
expect() {
	local got
	got=$("${@:2}") || fail "${*:2} exited with $?: $got"
	# shellcheck disable=SC2053 # $1 is intentionally a glob pattern
	[[ $got == $1 ]] || fail "${*:2} printed '$got', want '$1'"
}

# start_node COMMAND... starts a node in the background and waits until it is ready.
# The caller must provide "lockd" as an executable or a shell function.
start_node() {
	local deadline=$((SECONDS + 120))
	"$@" &
	node=$!
	until lockd health --ready &>/dev/null; do
		kill -0 "$node" || fail 'the node exited unexpectedly'
		((SECONDS < deadline)) || fail 'timed out waiting for the node to become ready'
		sleep 0.1
	done
}

stop_node() {
	kill "$node"
	wait "$node"
}

# run_under_lock runs a command under a lock. The command verifies that the lock is held.
run_under_lock() {
	expect '*"token"*' lockd lock --ttl 2m jobs/nightly -- lockd show jobs/nightly -o json
}
