#!/bin/sh
# Stops the node on removal, but not on an upgrade. dpkg passes "remove"; rpm passes the number of versions that stay.
set -e

[ "$1" = remove ] || [ "$1" = 0 ] || exit 0
if [ -d /run/systemd/system ]; then
	systemctl stop lockd.service
fi
if command -v systemctl >/dev/null; then
	systemctl --no-reload disable lockd.service || true
fi
