#!/usr/bin/env bash
# Usage: tools/api.sh [COMMIT...]
#
# Compares the exported API of every importable package with that of each commit, and fails on an
# incompatible change. The default is every release in internal/test/releases/releases.txt.
# TestReleasedCLI in internal/test/rolling checks the command line, and TestHTTPPaths in
# internal/frontend/admin checks the HTTP routes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
commits=${*:-$(awk '/^[^#]/ { print $2 }' internal/test/releases/releases.txt)}
[ -n "$commits" ] || { echo "releases.txt lists no release"; exit 1; }
apidiff=$PWD/bin/apidiff
module=$(go list -m)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
status=0
export GOGC=400 # apidiff spends much of its time in the garbage collector

# in_old runs a command in the source tree $old. With -trimpath, the build cache does not depend on
# the name of that temporary directory.
in_old() { (cd "$old" && CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath" "$@"); }

# compare prints the incompatible differences between $old/api and the current package $1. Each
# package is loaded only once, because apidiff type-checks all of its dependencies from source.
compare() {
	local current=$tmp/${1//\//_}
	[ -f "$current" ] || "$apidiff" -w "$current" "$1" || return
	"$apidiff" -incompatible "$old/api" "$current"
}

# incompatible prints the incompatible changes of package $1 since the source tree $old.
incompatible() {
	local found aliases internal names
	in_old "$apidiff" -w "$old/api" "$1"
	found=$(compare "$1")
	# apidiff reports a type that became an alias of an internal type as changed. Compare such a type
	# with the internal one instead.
	aliases=$(sed -nE "s|^- (\w+): changed from \1 to ($module/internal/[a-z/]+)\.\1$|\2 \1|p" <<<"$found")
	for internal in $(cut -d' ' -f1 <<<"$aliases" | sort -u); do
		names=$(sed -n "s|^$internal ||p" <<<"$aliases" | paste -sd'|')
		found+=$'\n'$(compare "$internal" | grep -E "^- ($names)[.:]" || true)
	done
	sed -E "s|$module/internal/[a-z/]+\.||g" <<<"$found" | grep -vE ' changed from (.*) to \1$' |
		grep -vxFf <(grep -v '^#' tools/api-accepted.txt) | grep . || true
}

for commit in $commits; do
	old=$(mktemp -d "$tmp/XXXXXX")
	git archive "$commit" | tar -x -C "$old"
	packages=$(in_old go list -f '{{if ne .Name "main"}}{{.ImportPath}}{{end}}' \
		./client/... ./lockd/... ./membership/... ./raft/... ./session/... | grep -v /internal/)
	for package in $packages; do
		! git diff --quiet "$commit" -- ".${package#"$module"}" || continue
		incompatible "$package" >"$tmp/found"
		[ -s "$tmp/found" ] || continue
		echo "$package is incompatible with $commit; keep the old names and mark them deprecated:"
		cat "$tmp/found"
		status=1
	done
done
exit "$status"
