# shellcheck shell=bash
# Shared by .ci/run and tools/soak.sh: runs named stages one after another and prints a summary.

# ci_tools is the directory in which .ci/install puts programs.
ci_tools=${XDG_CACHE_HOME:-$HOME/.cache}/lockd-ci
stage_logs=$(mktemp -d) || exit 1
trap 'rm -rf "$stage_logs"' EXIT
stage_rows=()
stages_failed=0

# use_ci_tools adds the programs that .ci/install has installed to the PATH.
use_ci_tools() { PATH=$PATH:$ci_tools/bin$(printf ':%s' /usr/lib/postgresql/*/bin); }

# run_stage NAME BUDGET LIMIT COMMAND... runs a command and records its result. A stage is flagged if
# it exceeds BUDGET seconds, and is stopped after LIMIT seconds. Zero disables either check.
run_stage() {
	local name=$1 budget=$2 limit=$3 start=$SECONDS status result=ok
	shift 3
	printf '\n=== %s: %s\n' "$name" "$*"
	((limit == 0)) || set -- timeout --kill-after=15 "$limit" "$@"
	"$@" 2>&1 | tee "$stage_logs/$name"
	status=${PIPESTATUS[0]}
	local took=$((SECONDS - start))
	if ((status == 0)); then
		((budget == 0 || took <= budget)) || result="ok, over its budget of $budget s"
	else
		result=FAILED stages_failed=1
		((limit == 0 || took < limit)) || result="FAILED: timed out after $limit s"
	fi
	stage_rows+=("$(printf '%-14s %7d   %s' "$name" "$took" "$result")")
}

# finish prints the summary and exits with status 1 if any stage failed.
finish() {
	printf '\n%-14s %7s   %s\n' stage seconds result
	printf '%s\n' "${stage_rows[@]}"
	printf '%-14s %7d\n' total "$SECONDS"
	exit "$stages_failed"
}
