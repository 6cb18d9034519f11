#!/bin/sh
# Create the users and groups before the package manager unpacks files that they own.
set -e

getent group lockd >/dev/null || groupadd --system lockd
getent passwd lockd >/dev/null ||
	useradd --system --gid lockd --home-dir /var/lib/lockd --shell /usr/sbin/nologin --comment 'lockd lock service' lockd
getent group lockd-gateway >/dev/null || groupadd --system lockd-gateway
getent passwd lockd-gateway >/dev/null ||
	useradd --system --gid lockd-gateway --home-dir /etc/lockd-gateway --shell /usr/sbin/nologin \
		--comment 'lockd gateway' lockd-gateway
