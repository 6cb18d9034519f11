#!/usr/bin/env bash
# Usage: tools/runtimes.sh [python=VERSION | nodejs | bun | deno]...
#
# Runs the shared client scenarios on other runtimes than those of `make test-all`. Each runtime is
# installed in a temporary directory: Python and Node.js with micromamba, and the others with npm.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
(($# > 0)) || set -- python=3.9 python=3.14 nodejs bun deno
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
# With CI=true, a test that lacks a program fails instead of being skipped.
export CI=true DENO_NO_UPDATE_CHECK=1 DO_NOT_TRACK=1 NO_UPDATE_NOTIFIER=1
status=0

for runtime; do
	dir=$tmp/${runtime/=/}
	tests=(-run '^TestTypeScript$/^scenarios$' ./client/typescript)
	case $runtime in
	python=*)
		micromamba create --yes --quiet --prefix "$dir" --channel conda-forge "$runtime" msgpack-python opentelemetry-sdk
		program=$dir/bin/python3
		# Without these modules, the tests would select another interpreter.
		"$program" -c 'import msgpack, opentelemetry.sdk'
		tests=(-run '^Test(Scenarios|Python)$' ./client/python)
		;;
	nodejs)
		micromamba create --yes --quiet --prefix "$dir" --channel conda-forge nodejs
		program=$dir/bin/node
		;;
	bun | deno)
		npm install --prefix "$dir" --no-audit --no-fund --ignore-scripts "$runtime@latest"
		program=$(find "$dir"/node_modules/@* -type f -name "$runtime" -print -quit)
		;;
	*)
		echo "unknown runtime \"$runtime\"; use python=VERSION, nodejs, bun or deno" >&2
		exit 2
		;;
	esac
	echo "testing $runtime: $("$program" --version)"
	PATH=$dir/bin:$PATH LOCKD_TEST_RUNTIME=$program "${GO:-go}" test -count=1 -parallel=4 -timeout=30m "${tests[@]}" || status=1
done
exit "$status"
