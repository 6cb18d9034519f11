#!/bin/sh
# Create the lockd user and group before the package manager unpacks files that they own.
set -e

getent group lockd >/dev/null || groupadd --system lockd
getent passwd lockd >/dev/null ||
	useradd --system --gid lockd --home-dir /var/lib/lockd --shell /usr/sbin/nologin --comment 'lockd lock service' lockd
