#!/bin/sh
# Do not start the service, because an unconfigured node would form a single-node cluster.
# Do not restart it either, because upgrading all hosts simultaneously would cause an outage.
set -e

# create_settings GROUP FILE copies a template to the group's directory, unless the file exists.
create_settings() {
	[ -e "/etc/$1/$2" ] || [ -L "/etc/$1/$2" ] || install -m 640 -g "$1" "/usr/share/lockd/$2" "/etc/$1/$2"
}

if [ "$1" = configure ]; then # only dpkg passes this; the rpm package owns the files
	create_settings lockd lockd.env
	create_settings lockd backup.env
	create_settings lockd-gateway gateway.env
fi

# logrotate rejects a second rule for a file, so keep any rule that the operator has written.
if [ ! -e /etc/logrotate.d/lockd ] && ! grep -Rqs '^[^#]*/var/log/lockd/' /etc/logrotate.conf /etc/logrotate.d; then
	install -D -m 644 /usr/share/lockd/logrotate.conf /etc/logrotate.d/lockd
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl --quiet is-active lockd-gateway.service; then
	echo 'The lockd gateway is still running the previous version.'
	echo 'Follow the upgrade steps in the changelog, and then run: systemctl restart lockd-gateway'
fi
# The empty environment makes lockd read the unit's settings instead of the caller's. A failure does
# not fail the installation, which would block the upgrades of other packages.
if ! errors=$(env -i /usr/bin/lockd serve --check-config 2>&1 >/dev/null); then
	printf '%s\n' 'WARNING: lockd will fail at its next start, because this version rejects its settings:' "$errors" \
		'Correct them before you restart lockd or this host, and verify them with: lockd serve --check-config' >&2
elif systemctl --quiet is-active lockd.service; then
	echo 'lockd is still running the previous version. On one node at a time, run: systemctl restart lockd'
else
	echo 'To configure a secure cluster, see: lockd help setup. For other setups, edit /etc/lockd/lockd.env.'
	echo 'Then run: systemctl enable --now lockd'
fi
