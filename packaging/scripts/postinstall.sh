#!/bin/sh
# Starts nothing: a node without settings would form a cluster of its own.
# Restarts nothing: an upgrade of all machines at once would stop the cluster.
set -e

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl --quiet is-active lockd.service; then
	echo 'lockd still runs the previous version. On one node at a time, run: systemctl restart lockd'
else
	echo 'To run a node, edit /etc/lockd/lockd.env and run: systemctl enable --now lockd'
fi
