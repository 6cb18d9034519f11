#!/bin/sh
# The data and the user who owns them stay, even on a purge: they may be the last copy of the cluster's state.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
