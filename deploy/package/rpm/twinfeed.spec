# deploy/release.sh fills in the placeholders, and defines `tree` as the directory with the finished files.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: twinfeed
Version: @VERSION@
Release: @REVISION@
Summary: Redundant WebSocket feeds into Kafka
License: Apache-2.0
Packager: @MAINTAINER@
Requires: ca-certificates
Requires(pre): /usr/sbin/groupadd /usr/sbin/useradd
# RPM 4.19 and later require these for the owners of files.
Provides: user(twinfeed) group(twinfeed)

%description
Twinfeed subscribes to each feed on two nodes of a small cluster, merges the
two copies, and writes each message once to Kafka. It also runs Kafka
Connect's file and JDBC connectors.

This package contains the node, twinfeed, and its client, wsctl. It was built
from commit @COMMIT@.

%install
cp -a "%{tree}/." "%{buildroot}"

%pre
getent group twinfeed >/dev/null || groupadd --system twinfeed
getent passwd twinfeed >/dev/null ||
  useradd --system --gid twinfeed --home-dir /var/lib/twinfeed --no-create-home --shell /sbin/nologin twinfeed

%post
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || :
# No restart: upgrades that ran on several nodes at once would stop the cluster.
if systemctl --quiet is-active twinfeed.service; then
  echo "twinfeed: the node still runs the previous version. Restart one node at a time: systemctl restart twinfeed"
elif [ "$1" -eq 1 ]; then
  echo "twinfeed: edit /etc/twinfeed/node.toml, then start the node: systemctl enable --now twinfeed"
fi

%preun
[ "$1" -eq 0 ] || exit 0
systemctl --quiet --no-reload disable twinfeed.service 2>/dev/null || :
[ ! -d /run/systemd/system ] || systemctl stop twinfeed.service 'twinfeed-export@*.service' || :

%postun
[ "$1" -eq 0 ] || exit 0
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :
if [ -d /var/lib/twinfeed ]; then
  echo "twinfeed: the node's data in /var/lib/twinfeed and the user twinfeed are kept. Delete them if you no longer need them."
fi

%files
%defattr(-, root, root, -)
/usr/bin/twinfeed
/usr/bin/wsctl
/usr/lib/systemd/system/twinfeed.service
/usr/lib/systemd/system/twinfeed-export@.service
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/man/man1/*
%doc /usr/share/doc/twinfeed
%license /usr/share/licenses/twinfeed
%dir /etc/twinfeed
%config(noreplace) %attr(0640, root, twinfeed) /etc/twinfeed/node.toml
