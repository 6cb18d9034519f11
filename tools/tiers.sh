#!/usr/bin/env bash
# Finds the tests of a tier by the calls of package internal/test/tier in their source.
#
#   tiers.sh packages quick|system PATTERN...    print the packages that have tests of the tier
#   tiers.sh exec BINARY FLAG...                 run only the system tests; for go test -exec
#
# make test and make test-system thereby link no binary in vain, and run no test twice.
set -euo pipefail

# tests_in DIRECTORY TIER prints the names of the tests of a tier.
tests_in() {
	awk -F '[ (]' -v wanted="$2" '
		function end_function() { if (name ~ /^(Test|Fuzz|Example)/ && name != "TestMain" && tier == wanted) print name }
		/^func / { end_function(); name = $2; tier = "quick" }
		/^\ttier\.Full\([a-z]+\)$/ && name ~ /^(Test|Fuzz)/ { tier = "full"; next }
		/^\ttier\.System\([a-z]+\)$/ && name ~ /^(Test|Fuzz)/ { tier = "system"; next }
		/tier\.(Full|System)\(/ {
			print FILENAME ":" FNR ": a tier must be selected on the first line of a test function" >"/dev/stderr"
			exit 1
		}
		END { end_function() }
	' "$1"/*_test.go
}

case ${1-} in
packages)
	format='{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}'
	packages=$("${GO:-go}" list -f "$format" "${@:3}" | while read -r package dir; do
		names=$(tests_in "$dir" "$2") || exit
		[ -z "$names" ] || echo "$package"
	done)
	[ -n "$packages" ] || { echo "no $2 tests in ${*:3}; make test-all runs the tests of every tier" >&2; exit 1; }
	echo "$packages"
	;;
exec)
	names=$(tests_in . system | paste -s -d '|' -)
	exec "${@:2}" -test.run="^($names)\$"
	;;
*)
	echo 'usage: tiers.sh packages quick|system PATTERN... | exec BINARY FLAG...' >&2
	exit 2
	;;
esac
