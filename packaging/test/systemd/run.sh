#!/usr/bin/env bash
# Installs the Debian package of HEAD on hosts that run systemd, and follows the manual on them.
# Every other script in this directory is a scenario, which uses the functions in lib.
#
#   run.sh [SCENARIO...]    run these scenarios, or all of them
#
#   PACKAGE   a deb file to test instead of building HEAD
#   CACHE     the directory for the root image and the released packages (~/.cache/lockd-systemd)
#   SEED      the seed of $RANDOM
#   VERBOSE   print the commands and their output even if the scenario passes
#
# The script needs root, Linux 5.14, the Git history, and the Debian packages debootstrap, iproute2,
# openssh-client and systemd-container. The machine itself need not run systemd.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../checks.sh"

scenarios=("$@")
(($# > 0)) || mapfile -t scenarios < <(basename -s .sh "$here"/*.sh | grep -vx run)
for scenario in "${scenarios[@]}"; do
	[[ $scenario != run && -f $here/$scenario.sh ]] || fail "unknown scenario $scenario"
done
((EUID == 0)) || fail 'this test creates namespaces and mounts file systems: run it as root'
for program in debootstrap dpkg-deb git ip ssh-keygen systemd-nspawn unshare; do
	command -v "$program" >/dev/null || fail "$program is missing: see the top of $0"
done
cgroups=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) || fail 'cgroup v2 is not mounted'

umask 022
CHECKOUT=$(git -C "$here" rev-parse --show-toplevel)
CACHE=$(realpath -m "${CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/lockd-systemd}")
programs=systemd-sysv,dbus,procps,sudo,openssh-server,iproute2,logrotate,cron,curl,jq
IMAGE=$CACHE/bookworm-$(cksum <<<"$programs" | cut -d ' ' -f 1)
number=$(sed -n 's/^const Number = "\(.*\)"$/\1/p' "$CHECKOUT/internal/buildinfo/buildinfo.go")
read -r RELEASE RELEASE_COMMIT _ < <(grep -v "^$number " "$CHECKOUT/internal/test/releases/releases.txt" | tail -n 1)
export CHECKOUT CACHE IMAGE RELEASE RELEASE_COMMIT PACKAGE SEED=${SEED:-$RANDOM}

tmp=$(mktemp -d -t lockd-systemd.XXXXXX)
cgroup=$cgroups/${tmp##*/}
export RESULT=$tmp/result # a scenario can write its measurements to this file

# remove_hosts ends a scenario's processes. Its mounts, disks and network disappear with them.
remove_hosts() {
	[[ -d $cgroup ]] || return 0
	echo 1 >"$cgroup/cgroup.kill"
	while grep -qx 'populated 1' "$cgroup/cgroup.events"; do sleep 0.1; done
	find "$cgroup" -type d -delete
}
trap 'remove_hosts; rm -rf --one-file-system "$tmp"' EXIT

# cached DIRECTORY COMMAND... creates a missing directory with COMMAND, whose last argument is the
# path to fill. Concurrent runs wait for each other, and an interrupted build is discarded.
cached() (
	[[ ! -d $1 ]] || return 0
	mkdir -p "${1%/*}"
	exec 9>"$1.lock"
	flock 9
	[[ ! -d $1 ]] || return 0
	echo "building $1"
	rm -rf --one-file-system "$1.partial"
	"${@:2}" "$1.partial"
	mv "$1.partial" "$1"
)

# build_package CHECKOUT VERSION DIRECTORY
build_package() {
	make -s -C "$1" release VERSION="$2" PLATFORMS="linux/$(go env GOHOSTARCH)" OUT="$3" RELEASEFLAGS=-quick
	find "$3" -type f ! -name '*.deb' -delete
}

# build_release VERSION COMMIT DIRECTORY
build_release() {
	git clone --quiet --shared --no-checkout "$CHECKOUT" "$tmp/$1"
	git -C "$tmp/$1" checkout --quiet --detach "$2"
	build_package "$tmp/$1" "$1" "$3"
}

# run_scenario NAME runs a scenario in its own cgroup and namespaces, without a route to any network.
run_scenario() {
	mkdir -p "$cgroup"
	(
		echo "$BASHPID" >"$cgroup/cgroup.procs"
		cd "$tmp"
		exec timeout --signal=KILL 1h unshare --cgroup --net --pid --kill-child --mount-proc \
			bash "$here/lib/scenario.sh" "$here/$1.sh"
	) </dev/null &
	wait $!
}

cached "$IMAGE" unshare --mount debootstrap --variant=minbase --include="$programs" bookworm
if [[ " ${scenarios[*]}" == *' upgrade'* ]]; then
	cached "$CACHE/$RELEASE" build_release "$RELEASE" "$RELEASE_COMMIT" </dev/null
fi
if [[ -z ${PACKAGE-} ]]; then
	build_package "$CHECKOUT" '' "$tmp/head"
	PACKAGE=$(echo "$tmp"/head/*.deb)
fi
PACKAGE=$(realpath -e "$PACKAGE")

status=0
for scenario in "${scenarios[@]}"; do
	start=$SECONDS result=ok
	: >"$RESULT"
	if [[ ${VERBOSE-} ]]; then
		run_scenario "$scenario" || result=FAIL
	elif ! run_scenario "$scenario" &>"$tmp/log"; then
		result=FAIL
		tail -n 150 "$tmp/log"
	fi
	remove_hosts
	printf '%-4s %-16s %4d s  %s\n' "$result" "$scenario" $((SECONDS - start)) "$(<"$RESULT")"
	[[ $result == ok ]] || status=1
done
((status == 0)) || fail "a scenario failed with SEED=$SEED"
