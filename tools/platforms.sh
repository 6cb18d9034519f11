#!/usr/bin/env bash
# Usage: tools/platforms.sh [windows | bsd]...
#
# Tests the code for other systems on Linux, as root. "windows" runs the Windows build under Wine,
# and needs micromamba and the Debian packages wine, wine64 and binutils-mingw-w64-x86-64. "bsd"
# builds for Linux from the source files of macOS and FreeBSD.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
(($# > 0)) || set -- windows bsd
go=${GO:-go}

# Download what the tests need, and then run this script again in a network namespace.
if [[ $1 != --isolated ]]; then
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	"$go" mod download
	[[ $* != *windows* ]] || micromamba create --yes --quiet --prefix "$tmp/python" \
		--platform win-64 --channel conda-forge python=3.13 msgpack-python
	# Debian's Wine has no preloader, so a randomly placed heap can cover an address that Windows
	# reserves. That process then fails to start, with "Internal error".
	unshare --net setarch --addr-no-randomize tools/platforms.sh --isolated "$tmp" "$@"
	exit
fi
tmp=$2 status=0
shift 2

# run_tests ARGUMENT... runs go test, and fails if a package has no matching test. It prints the
# failures and the skips, without the warnings that the tests provoke in the client.
run_tests() {
	"$go" test -count=1 -v -vet=off -parallel=4 -timeout=30m "$@" | awk '
		!/^=== |--- PASS|^PASS|^[0-9\/]+ [0-9:]+ WARN / { print; fflush() }
		/no tests to run|no test files/ { none = 1 }
		END { exit none }' || status=1
}

# prepare_wine creates a Windows 10 installation, and works around two features that Go needs and
# Wine 8 lacks.
prepare_wine() {
	export WINEPREFIX=$tmp/wine WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml=
	wine --version
	mkdir "$WINEPREFIX"
	wineserver -p
	trap 'wineserver -k; wineserver -w' EXIT
	wine wineboot --init
	wine winecfg -v win10
	# The runtime loads this library for random numbers.
	printf 'LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng=advapi32.SystemFunction036\n' >"$tmp/forward.def"
	x86_64-w64-mingw32-as -o "$tmp/empty.o" /dev/null
	x86_64-w64-mingw32-ld --shared -e 0 "$tmp/empty.o" "$tmp/forward.def" \
		-o "$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll"
	# The cleanup of t.TempDir must delete files as on older versions of Windows.
	cat >"$tmp/wine.go" <<-'EOF'
		package testing

		import "internal/syscall/windows"

		func init() { windows.TestDeleteatFallback = true }
	EOF
	echo "{\"Replace\": {\"$("$go" env GOROOT)/src/testing/wine.go\": \"$tmp/wine.go\"}}" >"$tmp/wine.json"
}

test_windows() {
	prepare_wine
	local flags=(-overlay "$tmp/wine.json" -exec wine -short)
	GOOS=windows run_tests "${flags[@]}" -run '^TestDevNode' ./cmd/lockd/internal/servecmd
	echo 'skipping TestDependencies: it needs the go command for Windows'
	GOOS=windows run_tests "${flags[@]}" -run . -skip '^TestDependencies$' \
		./client/go{,/cron,/guard,/lockdtest} ./cmd/lockd/internal/lockcmd ./internal/platform/proctree
	env -C client/python wine "$tmp/python/python.exe" -B -m unittest tests.test_refused </dev/null 2>&1 | cat || status=1
}

# source_files SYSTEM prints the files of the product and its tests that are built for a system.
source_files() {
	local format='{{range .GoFiles}}@{{end}}{{range .TestGoFiles}}@{{end}}{{range .XTestGoFiles}}@{{end}}'
	GOOS=$1 "$go" list -e -f "${format//@/'{{$.Dir}}/{{println .}}'}" ./... | grep -v termios_ | sort
}

# write_overlay prints an overlay that selects the files of FreeBSD. They are also those of macOS,
# except for its clock. The terminal constants (termios_*.go) of both systems do not exist on Linux.
write_overlay() {
	local file copy
	source_files linux >"$tmp/linux"
	source_files freebsd >"$tmp/freebsd"
	{
		comm -23 "$tmp/linux" "$tmp/freebsd" | sed 's/.*/"&": ""/'
		comm -13 "$tmp/linux" "$tmp/freebsd" | while read -r file; do
			copy=$(mktemp -p "$tmp")
			sed '\|^//go:build|s/.*//' "$file" >"$copy"
			echo "\"$file\": \"$copy\""
		done
	} | paste -s -d , | sed 's/.*/{"Replace": {&}}/'
}

test_bsd() {
	write_overlay >"$tmp/overlay.json"
	run_tests -overlay "$tmp/overlay.json" -run . ./cmd/lockd/internal/lockcmd ./internal/platform/{proctree,socket}
}

# As on macOS, the loopback interface has only one address.
ip link set lo up
ip address flush dev lo
ip address add 127.0.0.1/32 dev lo
for system; do
	case $system in
	windows) test_windows ;;
	bsd) test_bsd ;;
	*)
		echo "unknown system \"$system\"; use windows or bsd" >&2
		exit 2
		;;
	esac
done
exit "$status"
