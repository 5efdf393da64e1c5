# Packs the tree that deploy/package prepares, which also defines the macros `tree` and `forestay_version`.

# The binaries are already stripped, and must stay identical to those in the other packages.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: forestay
Version: %{forestay_version}
Release: 1
Summary: Kubernetes in Rust
License: Apache-2.0
Requires: ca-certificates, conntrack-tools, dbus, (nftables or iptables)
Recommends: (conmon or docker-ce or moby-engine), (crun or docker-ce or moby-engine), device-mapper, e2fsprogs, kmod
Suggests: bash-completion, busybox, drbd-utils, nfs-utils, qemu-system-x86-core

%description
An API server, scheduler, controllers, kubelet and service proxy in one binary,
on a Raft store that speaks etcd's API. kubectl works unmodified.

The package starts nothing: "forestay-start up" creates a one-node cluster.

%install
cp -a "%{tree}/." "%{buildroot}"

%post -p /bin/bash
. /usr/share/forestay/files.sh
finish_package_install /usr/lib/systemd/system

%preun -p /bin/bash
. /usr/share/forestay/files.sh
# The argument is the number of versions that remain installed.
if [ "$1" = 0 ]; then stop_machine /usr; fi

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

%files
%dir %attr(700, root, root) /etc/forestay
%config(noreplace) /etc/forestay/raft-store
/usr/bin/*
/usr/lib/systemd/system/*
# Only packages with the VM harness have this directory.
%(test -d "%{tree}/usr/libexec/forestay" && echo /usr/libexec/forestay)
/usr/share/bash-completion/completions/*
/usr/share/doc/forestay
/usr/share/fish/vendor_completions.d/*
/usr/share/forestay
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
