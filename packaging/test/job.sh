#!/usr/bin/env bash
# job.sh [CLIENT...] starts the lockd found in PATH and acquires a lock. It runs each CLIENT
# command line, which must print the fencing token, or the lockd CLI if no command is given.
# install.sh runs this script in isolated namespaces.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"

start_node lockd serve --dev
if (($# == 0)); then
	run_under_lock
fi
for client; do
	expect '*token [1-9]*([0-9])' timeout 2m sh -c "$client"
done
stop_node
