#!/bin/sh
# Starts nothing: a node without settings would form a cluster of its own.
# Restarts nothing: an upgrade of all machines at once would stop the cluster.
set -e

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl --quiet is-active lockd.service; then
	echo 'lockd still runs the previous version. On one node at a time, run: systemctl restart lockd'
else
	echo 'To configure a secure cluster, see: lockd help setup. For other setups, edit /etc/lockd/lockd.env.'
	echo 'Then run: systemctl enable --now lockd'
fi
