#!/bin/sh
# Keep the data directory, the backups and the users, even on purge. They may hold the last copy of
# the cluster's state.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
