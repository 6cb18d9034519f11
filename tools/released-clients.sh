#!/usr/bin/env bash
# Usage: tools/released-clients.sh [VERSION...]
#
# Runs the Python, TypeScript and Java tests of each release, with that release's examples and nodes,
# against the current clients. internal/test/releases/testdata/VERSION.patch first adapts the tests,
# and its leading text gives the reason for each change. It may change only what depends on:
#
#   1. the wording of a message,
#   2. a private name,
#   3. a fault that has been corrected, or the rejection of input that another release accepts, or
#   4. a race or another fault in the test itself.
#
# Any other failure is an incompatibility, which must be fixed in the client.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
current=(client/python/lockd client/typescript/src client/typescript/build.mjs
	client/typescript/tsconfig.{cjs,dist}.json package.json client/java/src/main)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
# With CI=true, a test that lacks a program fails instead of being skipped.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export CI=true LOCKD_TEST_GEVENT=1 GOFLAGS
status=0 tested=0

while read -r version commit _; do
	[[ $# == 0 || " $* " == *" $version "* ]] || continue
	echo "testing the current clients with the tests of $version"
	old=$tmp/$version
	mkdir "$old"
	git archive "$commit" | tar -x -C "$old"
	packages=()
	for package in ./client/{python,typescript,java}; do
		[[ ! -d $old/$package ]] || packages+=("$package")
	done
	# The tests of 0.1.0 would run install.sh, which installs system packages.
	(cd "$old" && rm -rf "${current[@]}" client/python/install.sh)
	tar -c "${current[@]}" | tar -x -C "$old"
	ln -s "$PWD/node_modules" "$old/node_modules"
	edits=$PWD/internal/test/releases/testdata/$version.patch
	[[ ! -f $edits ]] || git -C "$old" apply --unidiff-zero "$edits"
	go test -C "$old" -count=1 -parallel=4 -timeout=30m -run . "${packages[@]}" </dev/null || status=1
	tested=$((tested + 1))
done < <(grep -v '^#' internal/test/releases/releases.txt)
((tested > 0)) || { echo "no such release: $*"; exit 1; }
exit "$status"
