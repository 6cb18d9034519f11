#!/usr/bin/env bash
# package.sh SYSTEM OLD NEW installs the deb or rpm package OLD, upgrades it to NEW, and removes it.
# It works in an overlay on top of the Debian root file system in the directory SYSTEM.
# install.sh runs this script in isolated namespaces.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"
system=$1 old=$2 new=$3 root=$PWD/system
export PATH=/usr/sbin:/usr/bin:/sbin:/bin

mkdir layers "$root"
mount -t tmpfs tmpfs layers
mkdir layers/{upper,scratch}
mount -t overlay overlay -o "lowerdir=$system,upperdir=layers/upper,workdir=layers/scratch" "$root"
mount -t proc proc "$root/proc"
mount -t tmpfs tmpfs "$root/run"
mount -t tmpfs tmpfs "$root/dev"
mknod -m 666 "$root/dev/null" c 1 3

in_chroot() { chroot "$root" "$@"; }
lockd() { chroot --userspec=nobody "$root" lockd "$@"; }

# systemd is not running in the chroot. A stub systemctl logs the calls from the package scripts.
mkdir -p "$root/run/systemd/system"
printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >"$root/usr/sbin/systemctl"
chmod +x "$root/usr/sbin/systemctl"

# exec_unit NAME replaces the shell with the command of an installed unit, with its user and environment.
exec_unit() {
	local file=$root/usr/lib/systemd/system/$1.service
	setting() { sed -n "s/^$1=-\?//p" "$file"; }
	exec chroot --userspec="$(setting User):$(setting Group)" "$root" \
		sh -aec "$(setting Environment && setting EnvironmentFile | sed 's/^/. /'); exec $(setting ExecStart)"
}

start_service() { start_node exec_unit lockd; }

# check_gateway starts the gateway with its packaged settings, and acquires a lock through it.
check_gateway() {
	local gateway reply deadline=$((SECONDS + 120))
	LOCKD_LISTEN_HTTP=7404 exec_unit lockd-gateway &
	gateway=$!
	until lockd health --ready --http 127.0.0.1:7404 &>/dev/null; do
		kill -0 "$gateway" || fail 'the gateway exited unexpectedly'
		((SECONDS < deadline)) || fail 'timed out waiting for the gateway to become ready'
		sleep 0.1
	done
	{ printf 'SET via-gateway me NX\r\n' >&3 && read -r reply <&3; } 3<>/dev/tcp/127.0.0.1/7379
	expect '+OK*' echo "$reply"
	expect '*"token"*' lockd show via-gateway -o json
	kill "$gateway"
	wait "$gateway"
}

# check_backup runs the backup unit with its packaged settings. systemd would create the directory.
check_backup() {
	in_chroot install -d -o lockd -g lockd -m 700 /var/lib/lockd-backup
	(exec_unit lockd-backup)
	expect '*verified*' in_chroot sh -c 'lockd snapshot inspect /var/lib/lockd-backup/lockd-*.snap'
}

if [[ $new == *.deb ]]; then
	expect '' sh -c "dpkg-deb --info '$new' conffiles 2>/dev/null || true" # a conffile can cause a prompt
	install_package() {
		cp "$1" "$root/run/lockd.deb"
		in_chroot dpkg --no-triggers --refuse-downgrade --path-include='*' --install /run/lockd.deb </dev/null
	}
	verify_package() { in_chroot dpkg --verify lockd; }
	remove_package() {
		in_chroot dpkg --no-triggers --remove lockd
		grep -q upgraded "$root/etc/lockd/lockd.env"
		in_chroot dpkg --no-triggers --purge lockd
		[[ ! -e $root/etc/lockd && ! -e $root/etc/lockd-gateway ]]
	}
else
	rpm() { command rpm --root "$root" --nodeps "$@"; } # rpm cannot see dependencies installed by dpkg
	install_package() { rpm --upgrade --replacepkgs "$1"; }
	verify_package() { rpm --verify lockd; }
	remove_package() {
		rpm --erase lockd
		grep -q upgraded "$root/etc/lockd/lockd.env.rpmsave"
	}
fi

install_package "$old"
expect '' verify_package
expect 'root:root:755 root:lockd:750 root:lockd:640 lockd:lockd:750 ' \
	in_chroot stat --printf '%U:%G:%a ' /usr/bin/lockd /etc/lockd /etc/lockd/lockd.env /var/lib/lockd
expect '.TH LOCKD-LOCK *' in_chroot zcat /usr/share/man/man1/lockd-lock.1.gz
expect '*_lockd lockd' in_chroot bash -c '. /usr/share/bash-completion/completions/lockd; complete -p lockd'
echo LOCKD_NAME=upgraded >>"$root/etc/lockd/lockd.env"
start_service
run_under_lock
lockd lease acquire kept --ttl 1h

settings=("$root"/etc/lockd/{lockd,backup}.env "$root/etc/lockd-gateway/gateway.env")
echo '# edited' | tee -a "${settings[@]}"
checksums=$(cksum "${settings[@]}")
install_package "$new"
expect "$checksums" cksum "${settings[@]}"
in_chroot cmp /usr/share/lockd/logrotate.conf /etc/logrotate.d/lockd
grep -q override_rc "$root/etc/needrestart/conf.d/lockd.conf"
expect '*name: upgraded*data_dir: /var/lib/lockd *' in_chroot lockd serve --check-config
expect '*with sudo*' echo "$(lockd serve --check-config 2>&1 || true)"
expect '!(*@(start|stop|enable|disable)*)' cat "$root/run/systemctl.log"
run_under_lock # new CLI against the old server
stop_node
start_service
expect "*upgraded*lockd/v$VERSION\"*" lockd status -o json
expect '*"token"*' lockd show kept -o json
expect 'root:lockd-gateway:750 root:lockd-gateway:640 ' \
	in_chroot stat --printf '%U:%G:%a ' /etc/lockd-gateway /etc/lockd-gateway/gateway.env
check_gateway
check_backup
stop_node

remove_package
units='lockd.service lockd-gateway.service lockd-backup.timer'
expect "*stop $units*disable $units*" cat "$root/run/systemctl.log"
expect '' find layers/upper/usr -name '*lockd*'
[[ ! -e $root/etc/logrotate.d/lockd && ! -e $root/etc/needrestart/conf.d/lockd.conf ]]

echo '/var/log/lockd/*.log {}' >"$root/etc/logrotate.d/audit"
install_package "$new" # the data must survive removal of the package
[[ ! -e $root/etc/logrotate.d/lockd ]] # a second rule would make logrotate fail
echo LOCKD_NAME=upgraded >>"$root/etc/lockd/lockd.env"
start_service
expect '*"token"*' lockd show kept -o json
stop_node

echo LOCKD_LISTEN_CLIENT=10.0.0.1:7400 >>"$root/etc/lockd/lockd.env"
expect '*will fail at its next start*insecure*' echo "$(install_package "$new" 2>&1)"
