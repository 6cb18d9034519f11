#!/usr/bin/env bash
# image.sh PREFIX unpacks PREFIX.oci.tar and runs the image according to its configuration.
# install.sh runs this script in isolated namespaces.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/checks.sh"

skopeo inspect --config --raw "oci-archive:$1.oci.tar:lockd:$VERSION" >config.json
skopeo inspect --config --raw "docker-archive:$1.docker.tar:lockd:$VERSION" | cmp - config.json
skopeo copy --quiet "oci-archive:$1.oci.tar" oci:layout:lockd
umoci raw unpack --image layout:lockd rootfs
mkdir rootfs/proc
mount -t proc proc rootfs/proc

setting() { jq -er ".config | $1" config.json; }
mapfile -t variables < <(setting '.Env[]')
mapfile -t arguments < <(setting '.Entrypoint[], .Cmd[]')
mapfile -t health < <(setting '.Healthcheck.Test[1:][]')
container=(env "${variables[@]}" "$(command -v chroot)" --userspec="$(setting .User)" rootfs)
lockd() { "${container[@]}" lockd "$@"; }

if "${container[@]}" "${health[@]}"; then
	fail 'the health check passed with no node running'
fi
start_node "${container[@]}" "${arguments[@]}"
"${container[@]}" "${health[@]}"
run_under_lock
stop_node
expect '+(65532 )' find rootfs/var/lib/lockd -mindepth 1 -printf '%U '

# --dev ignores the image's data directory.
rm -r rootfs/var/lib/lockd/*
start_node "${container[@]}" lockd serve --dev
run_under_lock
stop_node
expect '' ls -A rootfs/var/lib/lockd

# The manual's settings for a published port.
published=(env LOCKD_LISTEN_CLIENT=0.0.0.0:7400 LOCKD_ADVERTISE_CLIENT=127.0.0.1:7400 "${container[@]}")
expect '*insecure*' echo "$("${published[@]}" lockd serve --check-config 2>&1 >/dev/null || true)"
LOCKD_INSECURE=true "${published[@]}" "${arguments[@]}" &
node=$!
until "${published[@]}" "${health[@]}" &>/dev/null; do
	kill -0 "$node" || fail 'the node exited unexpectedly'
	sleep 0.1
done
LOCKD_INSECURE=true "${published[@]}" lockd cluster init
run_under_lock
stop_node
