#!/usr/bin/env bash
# Usage: tools.sh install | missing
#
# Installs the programs of "make kubernetes SCOPE=chart" and "make kubernetes" in bin/kubernetes, or lists those that are missing.
set -euo pipefail
tools=$(cd "$(dirname "$0")/../.." && pwd)/bin/kubernetes

install_tools() {
	rm -rf "$tools"
	micromamba create --quiet --yes --prefix "$tools" --channel conda-forge \
		kubernetes-{server,node,client}=1.34 kubernetes-helm=4 etcd coredns rclone traefik

	# Unpacking the packages starts no service on this machine.
	mkdir "$tools/debian"
	cd "$tools/debian"
	apt-get download containerd runc containernetworking-plugins prometheus nftables libnftables1 libnftnl11 libjansson4
	for package in *.deb; do
		dpkg --extract "$package" .
		rm "$package"
	done
	ln --symbolic --relative usr/bin/{containerd,containerd-shim-runc-v2,ctr,promtool} usr/sbin/runc ../bin
	cat >../bin/nft <<-'END'
		#!/bin/sh
		usr=${0%/*}/../debian/usr
		LD_LIBRARY_PATH=$usr/lib/$(uname -m)-linux-gnu exec "$usr/sbin/nft" "$@"
	END
	chmod +x ../bin/nft
}

list_missing() {
	for program in kube-{apiserver,controller-manager,scheduler,proxy} kubelet kubectl helm etcd coredns rclone traefik containerd runc nft; do
		[ -x "$tools/bin/$program" ] || echo "$program"
	done
}

case ${1:-} in
install) install_tools ;;
missing) list_missing ;;
*)
	echo "usage: $0 install | missing" >&2
	exit 2
	;;
esac
