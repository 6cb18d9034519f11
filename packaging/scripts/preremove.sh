#!/bin/sh
# Stop the services on removal, but not on upgrade. On removal, dpkg passes "remove" and rpm passes 0
# (the number of versions that remain installed).
set -e

[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
# Remove the rule that postinstall.sh installed, unless the operator has changed it.
if cmp -s /usr/share/lockd/logrotate.conf /etc/logrotate.d/lockd; then
	rm /etc/logrotate.d/lockd
fi
if [ -d /run/systemd/system ]; then
	systemctl stop 'lockd-elect@*.service' # before the node, so that a leader can resign
	systemctl stop lockd.service lockd-gateway.service lockd-backup.timer lockd-backup.service
fi
if command -v systemctl >/dev/null; then
	systemctl --no-reload disable lockd.service lockd-gateway.service lockd-backup.timer lockd-elect@.service || true
fi
