#!/usr/bin/env bash
# Usage: tools/api.sh [latest | releases | COMMIT...]
#
# Compares the exported API of every importable package with that of each commit, and fails on an
# incompatible change. The default is the latest release in internal/test/releases/releases.txt.
# TestReleasedCLI in internal/test/rolling checks the command line, and TestHTTPPaths in
# internal/frontend/admin checks the HTTP routes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
releases=$(awk '/^[^#]/ { print $2 }' internal/test/releases/releases.txt)
case ${1:-latest} in
latest) commits=$(tail -n 1 <<<"$releases") ;;
releases) commits=$releases ;;
*) commits=$* ;;
esac
[ -n "$commits" ] || { echo "releases.txt lists no release"; exit 1; }
for commit in $commits; do
	git cat-file -e "$commit^{commit}" 2>/dev/null && continue
	echo "cannot compare the API with commit $commit, which this checkout lacks." >&2
	echo "Use a clone with the full history; in a shallow one, run git fetch --unshallow." >&2
	exit 1
done
apidiff=$PWD/bin/apidiff
module=$(go list -m)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
status=0
export GOGC=400 # apidiff spends much of its time in the garbage collector

# in_old runs a command in the source tree $old. With -trimpath, the build cache does not depend on
# the name of that temporary directory.
in_old() { (cd "$old" && CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath" "$@"); }

# apidiff_changes prints the incompatible changes of package $1 since the source tree $old, except
# changes of type: apidiff does not follow aliases into other packages, so typecompat checks those.
# Each current package is loaded only once, because apidiff type-checks all dependencies from source.
apidiff_changes() {
	local current=$tmp/${1//\//_}
	in_old "$apidiff" -w "$old/api" "$1" &
	[ -f "$current" ] || "$apidiff" -w "$current" "$1"
	wait $!
	"$apidiff" -incompatible "$old/api" "$current" | sed '/: changed from /d'
}

go build -o "$tmp/typecompat" ./internal/test/typecompat
for commit in $commits; do
	old=$(mktemp -d "$tmp/XXXXXX")
	git archive "$commit" | tar -x -C "$old"
	packages=$(in_old go list -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' \
		./client/... ./lockd/... ./membership/... ./raft/... ./session/... | grep -v /internal/)
	# shellcheck disable=SC2086 # import paths contain no spaces
	in_old "$tmp/typecompat" . "$PWD" $packages >"$tmp/changes"
	for package in $packages; do
		apidiff_changes "$package" >"$tmp/package"
		sed "s|^- |- ${package#"$module"/}.|" "$tmp/package" >>"$tmp/changes"
	done
	if grep -vxFf <(grep -v '^#' tools/api-accepted.txt) "$tmp/changes"; then
		echo "the changes above are incompatible with $commit; keep the old names and mark them deprecated"
		status=1
	fi
done
exit "$status"
