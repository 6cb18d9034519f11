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
