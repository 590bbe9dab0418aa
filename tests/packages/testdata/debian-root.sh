#!/bin/sh
# Usage: debian-root.sh ARCHITECTURE
#
# Prints the directory of a Debian root file system with a kernel, for a virtual machine. It is created
# on first use, in the user's cache directory. That of amd64 has systemd. That of arm64 has BusyBox and
# is only unpacked, because its installation scripts cannot run here.
set -eu
root=${XDG_CACHE_HOME:-$HOME/.cache}/dynamo-debian-bookworm-$1
case $1 in
amd64) variant=essential packages=systemd-sysv,udev,dbus,kmod,adduser,procps ;;
arm64) variant=extract packages=busybox-static ;;
esac
if [ ! -d "$root" ]; then
	mkdir -p "$(dirname "$root")"
	rm -rf "$root.partial"
	unshare --mount mmdebstrap --quiet --architectures="$1" --variant=$variant --skip=check/qemu \
		--include="$packages,linux-image-cloud-$1" bookworm "$root.partial" >&2
	mv "$root.partial" "$root"
fi
echo "$root"
