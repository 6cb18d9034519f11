# Stand-ins for the programs that docs/secure-cluster.md uses. Each machine is the directory
# $MACHINES/IP. The test sets PROGRAM to the test binary and UNIT to the packaged systemd unit.

lockd() { LOCKD_TEST_AS_PROGRAM=1 "$PROGRAM" "$@"; }

# localize maps the absolute paths on standard input into the machine's directory.
localize() { sed -E "s#/(etc|var/lib|var/log)/lockd#$root&#g"; }

# select_machine root@IP creates the directories that the package and the unit provide.
select_machine() {
	root=$MACHINES/${1#root@}
	mkdir -p "$root/etc/lockd" "$root/var/lib/lockd" "$root/var/log/lockd"
}

scp() (
	select_machine "${2%%:*}"
	cp "$1" "$root${2#*:}"
)

ssh() (
	select_machine "$1"
	shift
	unset LOCKD_ENDPOINTS LOCKD_CACERT LOCKD_CERT LOCKD_KEY
	cd "$root"
	eval "$(echo "$*" | localize)"
)

# await_log waits for a message in the node's log, and fails if the node has exited.
await_log() {
	until grep -q "$1" "$root/journal"; do
		kill -0 "$(cat "$root/pid")"
		sleep 0.02
	done
}

systemctl() {
	case $* in
	'enable --now lockd')
		start_unit
		# The real command returns when the node serves, or after a timeout if peers are missing.
		# This one skips the timeout, and waits for all nodes once there are enough.
		set -- "$MACHINES"/*/pid
		[ $# -ge 3 ] || return 0
		for root in "$MACHINES"/*; do await_log 'msg=serving'; done
		;;
	'reload lockd')
		kill -HUP "$(cat "$root/pid")"
		await_log ' rules='
		;;
	*) return 1 ;;
	esac
}

start_unit() {
	set -a
	eval "$(sed -n 's/^Environment=//p' "$UNIT" | localize)"
	. "$root$(sed -n 's/^EnvironmentFile=-//p' "$UNIT")"
	localize <"$root$LOCKD_CONFIG" >"$root/localized.yaml"
	LOCKD_CONFIG=$root/localized.yaml LOCKD_TEST_AS_PROGRAM=1
	set +a
	: >"$root/journal"
	"$PROGRAM" $(sed -n 's#^ExecStart=/usr/bin/lockd ##p' "$UNIT") >>"$root/journal" 2>&1 &
	echo $! >"$root/pid"
}
