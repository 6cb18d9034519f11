#!/usr/bin/env bash
# job.sh [CLIENT...] starts the lockd on the PATH and takes a lock: with that lockd, or with a client that prints its token.
# install.sh runs it in namespaces of its own.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"

start_node lockd serve --dev
if (($# == 0)); then
	run_under_lock
else
	expect '[1-9]*([0-9])' "$@"
fi
stop_node
