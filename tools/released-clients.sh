#!/usr/bin/env bash
# Usage: tools/released-clients.sh [VERSION...]
#
# Runs the Python and TypeScript tests of each release, with that release's examples and nodes,
# against the current clients. internal/test/releases/testdata/VERSION.patch first adapts the tests
# that depend on a private name or on the wording of a message. It must change nothing else.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
current=(client/python/lockd client/typescript/src client/typescript/build.mjs
	client/typescript/tsconfig.{cjs,dist}.json package.json)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
# With CI=true, a test that lacks a program fails instead of being skipped.
export CI=true GOFLAGS="$(go env GOFLAGS) -trimpath"
status=0 tested=0

while read -r version commit _; do
	[[ $# == 0 || " $* " == *" $version "* ]] || continue
	if ! git cat-file -e "$commit:client/typescript" 2>/dev/null; then
		echo "skipping $version, which has no such clients"
		continue
	fi
	echo "testing the current clients with the tests of $version"
	old=$tmp/$version
	mkdir "$old"
	git archive "$commit" | tar -x -C "$old"
	(cd "$old" && rm -rf "${current[@]}")
	tar -c "${current[@]}" | tar -x -C "$old"
	ln -s "$PWD/node_modules" "$old/node_modules"
	edits=$PWD/internal/test/releases/testdata/$version.patch
	[[ ! -f $edits ]] || git -C "$old" apply "$edits"
	go test -C "$old" -count=1 -parallel=4 ./client/python ./client/typescript </dev/null || status=1
	tested=$((tested + 1))
done < <(grep -v '^#' internal/test/releases/releases.txt)
((tested > 0)) || { echo "no such release: $*"; exit 1; }
exit "$status"
