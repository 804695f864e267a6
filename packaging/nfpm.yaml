# Packages for Debian, Red Hat and their relatives: packaging/release makes them.
name: strata
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The Strata authors <strata@localhost>
description: |
  Locks, leader election, service discovery and configuration for distributed applications.
  Each path prefix has its own consistency tier. Unmodified ZooKeeper clients can use it.
homepage: https://github.com/strata-coord/strata
license: Apache-2.0
contents:
  - {src: "${DIST}/strata_linux_${ARCH}/strata", dst: /usr/bin/strata, expand: true}
  - {src: "${DIST}/man/*", dst: /usr/share/man/man1/, expand: true}
  - {src: "${DIST}/completion/bash", dst: /usr/share/bash-completion/completions/strata, expand: true}
  - {src: "${DIST}/completion/zsh", dst: /usr/share/zsh/vendor-completions/_strata, expand: true, packager: deb}
  - {src: "${DIST}/completion/zsh", dst: /usr/share/zsh/site-functions/_strata, expand: true, packager: rpm}
  - {src: "${DIST}/completion/fish", dst: /usr/share/fish/vendor_completions.d/strata.fish, expand: true}
  - {src: packaging/systemd/strata.service, dst: /usr/lib/systemd/system/strata.service}
  - {src: packaging/systemd/strata-agent.service, dst: /usr/lib/systemd/system/strata-agent.service}
  - {src: packaging/systemd/strata-sync@.service, dst: /usr/lib/systemd/system/strata-sync@.service}
  - {src: packaging/systemd/strata-backup.service, dst: /usr/lib/systemd/system/strata-backup.service}
  - {src: packaging/systemd/strata-backup.timer, dst: /usr/lib/systemd/system/strata-backup.timer}
  - {src: packaging/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/strata.conf}
  # The configuration files are not conffiles: postinstall copies them once, and an upgrade neither
  # replaces them nor prompts. The ghosts let rpm own them, so that it deletes them with the package.
  - {src: packaging/etc/strata.yaml, dst: /usr/share/strata/strata.yaml}
  - {src: packaging/etc/agent.yaml, dst: /usr/share/strata/agent.yaml}
  - {dst: /etc/strata, type: dir}
  - {dst: /etc/strata/strata.yaml, type: ghost, packager: rpm}
  - {dst: /etc/strata/agent.yaml, type: ghost, packager: rpm}
  - {src: packaging/monitoring/alerts.yaml, dst: /usr/share/strata/alerts.yaml}
  - {src: packaging/monitoring/dashboard.json, dst: /usr/share/strata/dashboard.json}
  - {src: LICENSE, dst: /usr/share/doc/strata/copyright}
scripts:
  postinstall: packaging/postinstall
  preremove: packaging/preremove
  postremove: packaging/postremove
