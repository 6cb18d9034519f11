#!/usr/bin/env bash
# Builds a release of HEAD for the host platform, installs lockd and its clients with every
# documented method, and acquires a lock with each installation. Every step starts in an empty
# directory. The script must run as root on Debian. docs/install.md lists the required programs and
# explains --short.
#
#   install.sh [--short] [STEP...]
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/checks.sh"

short=
if [[ ${1-} == --short ]]; then
	short=1
	shift
fi
steps=(deb rpm image go_install pip_path pip_git npm_path npm_git)
[[ $short ]] || steps+=(reproducible)
(($# == 0)) || steps=("$@")

((EUID == 0)) || fail 'this test creates namespaces and mounts file systems: run it as root'
for program in dpkg git go ip jq mandoc npm rpm skopeo umoci unshare; do
	command -v "$program" >/dev/null || fail "$program is missing: see docs/install.md"
done

unset "${!LOCKD_@}" "${!OTEL_@}"
export VERSION=0.999.0 LOCKD_TIMEOUT=1m CGO_ENABLED=0
umask 022
checkout=$(git -C "$here" rev-parse --show-toplevel)
arch=$(go env GOHOSTARCH)
tmp=$(mktemp -d)
trap 'rm -rf --one-file-system "$tmp"' EXIT

# Create a repository with the files of HEAD but without its history, which may be shallow.
# When pip clones a shallow repository, git 2.39 forks endlessly.
remote=$tmp/lockd.git
git init --quiet --initial-branch=main "$remote"
git -C "$checkout" archive HEAD | tar -x -C "$remote"
git -C "$remote" add --force .
git -C "$remote" -c user.name=test -c user.email=test@example.org commit --quiet --no-gpg-sign --message=test
commit=$(git -C "$remote" rev-parse HEAD)
files=$tmp/build/lockd_${VERSION}_linux_$arch
PATH=$tmp/archive:$PATH

# release VERSION builds a release into the current directory.
release() {
	make -C "$checkout" release VERSION="$1" PLATFORMS="linux/$arch" OUT="$PWD" RELEASEFLAGS="-repository $remote ${short:+-quick}"
}

# isolated SCRIPT ARGUMENT... runs a script in new network, mount and PID namespaces, which are
# destroyed when it exits.
isolated() {
	unshare --net --pid --kill-child --mount-proc sh -c 'ip link set lo up && "$@"' - "$here/$1" "${@:2}"
}

step_build() {
	release "$VERSION"
	sha256sum --check --strict ./*checksums.txt
}

step_archive() {
	tar -xzf "$files.tar.gz"
	expect "lockd v$VERSION * commit ${commit:0:12}*" lockd version
	gunzip man/man1/*
	expect '' mandoc -T lint -W warning man/man1/*
	expect "$(sha256sum lockd)" jq -r '.metadata.component.hashes[0].content + "  lockd"' "$files.cdx.json"
	expect "$(go version -m lockd | awk '$1 == "dep" { print $2, $3 }')" jq -r '.components[1:][] | .name + " " + .version' "$files.cdx.json"
	isolated job.sh
}

step_reproducible() {
	(umask 077 && TZ=Asia/Tokyo GOCACHE=$tmp/empty-cache GOPROXY=off release "$VERSION")
	diff --recursive "$tmp/build" .
}

test_package() {
	if [[ $short ]]; then
		isolated package.sh / "$files.$1" "$files.$1"
		return
	fi
	if [[ ! -d $tmp/debian ]]; then
		debootstrap --variant=minbase --include=procps bookworm "$tmp/debian"
		(cd "$tmp" && release "$VERSION-rc.1")
	fi
	isolated package.sh "$tmp/debian" "$tmp/lockd_$VERSION-rc.1_linux_$arch.$1" "$files.$1"
}
step_deb() { test_package deb; }
step_rpm() { test_package rpm; }

step_image() { isolated image.sh "$files"; }

# Fetch lockd from git and its dependencies from the host's module cache. lockd itself is not
# added to that cache.
step_go_install() {
	local module=github.com/lockd/lockd downloads
	downloads=$(go env GOMODCACHE)/cache/download
	go mod graph -C "$checkout" >/dev/null # downloads every go.mod
	# The build flags match the release build, so that its cached objects are reused.
	GOBIN=$PWD GOMODCACHE=$PWD/modules GOPROXY=file://$downloads GOSUMDB=off GOPRIVATE=$module GIT_ALLOW_PROTOCOL=file \
		GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.file://$remote.insteadOf GIT_CONFIG_VALUE_0=https://$module \
		go install ${short:+-n} -trimpath -gcflags=all=-dwarf=false "$module/cmd/lockd@latest"
	if [[ ! $short ]]; then
		expect "lockd v* commit ${commit:0:12}*" ./lockd version
		PATH=$PWD:$PATH isolated job.sh
	fi
}

# Use Debian's setuptools and msgpack packages instead of downloading them from PyPI.
test_pip() {
	/usr/bin/python3 -m venv --without-pip --system-site-packages venv
	venv/bin/python -m pip install --no-index --no-build-isolation --no-cache-dir "$1"
	rm -rf "$tmp/clone"
	isolated job.sh venv/bin/python -c '
import lockd
with lockd.Client() as client, client.lock("jobs/nightly") as lock:
    print(lock.token)'
}
step_pip_git() { test_pip "git+file://$remote#subdirectory=client/python"; }
step_pip_path() {
	git clone --quiet "$remote" "$tmp/clone"
	test_pip "$tmp/clone/client/python"
}

test_npm() {
	echo '{}' >package.json
	npm install --no-audit --no-fund --prefer-offline "$@"
	rm -rf "$tmp/clone"
	isolated job.sh node --input-type=module --eval '
import { Client } from "lockd";
const client = new Client({ endpoints: ["127.0.0.1:7400"] });
const lock = await client.lock("jobs/nightly");
console.log(String(lock.token));
await client.close();'
}
step_npm_git() { test_npm "git+file://$remote"; }
step_npm_path() {
	git clone --quiet "$remote" "$tmp/clone"
	test_npm --install-links "$tmp/clone"
}

for step in build archive "${steps[@]}"; do
	declare -F "step_$step" >/dev/null || fail "unknown step $step"
	mkdir "$tmp/$step"
	start=$SECONDS
	# Run the step in a plain subshell. In a condition, bash would ignore set -e.
	(
		exec 3>&2 &>"$tmp/log"
		trap '(($? == 0)) || tail -n 60 "$tmp/log" >&3' EXIT
		cd "$tmp/$step"
		"step_$step"
	)
	printf 'ok  %-12s %3d s\n' "$step" $((SECONDS - start))
done
