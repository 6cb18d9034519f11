# nfpm configuration for the deb and rpm packages. cmd/release sets the variables and runs nfpm in a
# directory that contains the files for one platform.
name: lockd
version: ${VERSION}
arch: ${GOARCH}
section: net
maintainer: The lockd maintainers
license: Apache-2.0
description: |-
  distributed lock and leader-election service
  lockd provides named locks, leases and leader election with fencing tokens.
  A single binary contains both the server and the command-line client.

contents:
  - {src: lockd, dst: /usr/bin/lockd}
  - {src: systemd/lockd.service, dst: /usr/lib/systemd/system/lockd.service}
  - {src: systemd/lockd-gateway.service, dst: /usr/lib/systemd/system/lockd-gateway.service}
  - {src: systemd/lockd-elect@.service, dst: /usr/lib/systemd/system/lockd-elect@.service}
  - {src: systemd/lockd-backup.service, dst: /usr/lib/systemd/system/lockd-backup.service}
  - {src: systemd/lockd-backup.timer, dst: /usr/lib/systemd/system/lockd-backup.timer}
  - {src: systemd/sysusers.conf, dst: /usr/lib/sysusers.d/lockd.conf}
  - {src: systemd/tmpfiles.conf, dst: /usr/lib/tmpfiles.d/lockd.conf}
  - {dst: /etc/lockd, type: dir, file_info: {mode: 0750, group: lockd}}
  - {dst: /etc/lockd-gateway, type: dir, file_info: {mode: 0750, group: lockd-gateway}}
  # The deb package must have no conffiles: dpkg stops at a prompt if both the operator and a release
  # have changed one. postinstall.sh copies these templates instead. rpm never prompts.
  - {dst: /usr/share/lockd, type: dir}
  - {src: systemd/*.env, dst: /usr/share/lockd/}
  - {src: systemd/logrotate.conf, dst: /usr/share/lockd/logrotate.conf}
  - {src: systemd/needrestart.conf, dst: /etc/needrestart/conf.d/lockd.conf}
  - src: systemd/lockd.env
    dst: /etc/lockd/lockd.env
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0640, group: lockd}
  - src: systemd/backup.env
    dst: /etc/lockd/backup.env
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0640, group: lockd}
  - src: systemd/gateway.env
    dst: /etc/lockd-gateway/gateway.env
    type: config|noreplace
    packager: rpm
    file_info: {mode: 0640, group: lockd-gateway}
  - {dst: /var/lib/lockd, type: dir, file_info: {mode: 0750, owner: lockd, group: lockd}}
  - {dst: /usr/share/lockd/monitoring, type: dir}
  - {src: monitoring/*, dst: /usr/share/lockd/monitoring/}
  - {src: man/man1/*, dst: /usr/share/man/man1/}
  - {src: completions/lockd.bash, dst: /usr/share/bash-completion/completions/lockd}
  - {src: completions/lockd.fish, dst: /usr/share/fish/vendor_completions.d/lockd.fish}
  - {src: completions/lockd.zsh, dst: /usr/share/zsh/vendor-completions/_lockd, packager: deb}
  - {src: completions/lockd.zsh, dst: /usr/share/zsh/site-functions/_lockd, packager: rpm}
  - {dst: /usr/share/doc/lockd, type: dir}
  - {src: LICENSES, dst: /usr/share/doc/lockd/copyright}

scripts:
  preinstall: scripts/preinstall.sh
  postinstall: scripts/postinstall.sh
  preremove: scripts/preremove.sh
  postremove: scripts/postremove.sh

# preinstall.sh needs useradd, and the unit reloads with /bin/kill.
deb:
  predepends: [passwd]
rpm:
  buildhost: localhost # the default is the host name, which would break reproducibility
overrides:
  deb:
    depends: [procps]
    recommends: [logrotate]
  rpm:
    depends: [/bin/sh, /usr/sbin/useradd, /usr/bin/kill]
    recommends: [logrotate]
