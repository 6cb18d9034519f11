#!/bin/sh
# Do not start the service, because an unconfigured node would form a single-node cluster.
# Do not restart it either, because upgrading all hosts simultaneously would cause an outage.
set -e

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl --quiet is-active lockd-gateway.service; then
	echo 'The lockd gateway is still running the previous version. Run: systemctl restart lockd-gateway'
fi
if systemctl --quiet is-active lockd.service; then
	echo 'lockd is still running the previous version. On one node at a time, run: systemctl restart lockd'
else
	echo 'To configure a secure cluster, see: lockd help setup. For other setups, edit /etc/lockd/lockd.env.'
	echo 'Then run: systemctl enable --now lockd'
fi
