# shellcheck shell=bash
# Functions that the scripts in this directory share.
set -Eeuo pipefail
trap 'echo "FAIL: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR

fail() {
	echo "FAIL: $*" >&2
	exit 1
}

# expect PATTERN COMMAND... requires that the command succeeds and that its output matches the shell pattern.
expect() {
	local got
	got=$("${@:2}") || fail "${*:2} exited with $?: $got"
	# shellcheck disable=SC2053 # it is a pattern
	[[ $got == $1 ]] || fail "${*:2} printed '$got', want '$1'"
}

# start_node COMMAND... runs a node in the background and waits until it serves. "lockd" is a program or a function of the caller.
start_node() {
	local deadline=$((SECONDS + 120))
	"$@" &
	node=$!
	until lockd health --ready &>/dev/null; do
		kill -0 "$node" || fail 'the node has ended'
		((SECONDS < deadline)) || fail 'the node does not get ready'
		sleep 0.1
	done
}

stop_node() {
	kill "$node"
	wait "$node"
}

# run_under_lock is the main job of lockd. The command that it runs shows that the lock is held.
run_under_lock() {
	expect '*"token"*' lockd lock --ttl 2m jobs/nightly -- lockd show jobs/nightly -o json
}
