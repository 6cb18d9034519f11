#!/bin/sh
# Creates the user before the package manager unpacks the files that belong to it.
set -e

getent group lockd >/dev/null || groupadd --system lockd
getent passwd lockd >/dev/null ||
	useradd --system --gid lockd --home-dir /var/lib/lockd --shell /usr/sbin/nologin --comment 'lockd lock service' lockd
