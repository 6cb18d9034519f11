# shellcheck shell=bash
# Clusters of the latest release, deployed as its manual says, upgrade without a prompt. They keep
# their settings and locks, and can be backed up afterward.
settings='cat /etc/lockd/lockd.env /etc/lockd-gateway/gateway.env'
process='systemctl show --property=MainPID lockd'

upgrade_host() {
	local before
	on "$1" 'echo LOCKD_LISTEN_HTTP=127.0.0.1:7404 >>/etc/lockd-gateway/gateway.env'
	before=$(on "$1" "$settings; $process")
	download "$1"
	as_user "$1" "sudo DEBIAN_FRONTEND=noninteractive apt-get install --yes ./${PACKAGE##*/}"
	diff <(echo "$before") <(on "$1" "$settings; $process")
	on "$1" 'systemctl restart lockd'
	eventually run_block upgrade.md#rolling-upgrade:2 on "$1"
}

for deploy in secure_cluster plain_cluster; do
	PACKAGE=$(echo "$CACHE/$RELEASE"/*.deb) MANUAL=$RELEASE_COMMIT "$deploy"
	expect "*lockd/v$RELEASE*" admin 'lockd status -o json'
	hold_lease admin
	if [[ $deploy == secure_cluster ]]; then
		run_block upgrade.md#rolling-upgrade admin
	else
		run_block upgrade.md#rolling-upgrade on 1 # the HTTP port listens on loopback
	fi

	admin 'lockd lock jobs/long -- sh -c "touch started; until [ -e upgraded ]; do sleep 1; done"' &
	job=$!
	eventually admin 'test -e started'
	for n in 1 2 3; do upgrade_host "$n"; done
	eventually run_block upgrade.md#rolling-upgrade:3 admin
	admin 'touch upgraded'
	wait "$job" # fails if the job lost its lock

	expect_backup 1
	reboot 1 2 3
	await_voters 3 on 1
	expect_lease admin
	destroy 1 2 3 "$workstation"
done
