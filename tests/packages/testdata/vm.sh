#!/bin/sh
# Usage: vm.sh DIR CHECKOUT PACKAGE
#
# Boots a virtual machine without a network, and prints its console. It runs guest-systemd.sh for the
# Debian package of amd64, and guest-arm64.sh for the archive of arm64. DIR is for temporary files.
set -eu
work=$1 checkout=$2 package=$3
here=$checkout/tests/packages/testdata
cd "$work"
mkdir -p root/test
cp "$here"/* "$checkout/examples/guests/rust/cart.wasm" root/test

# boot QEMU ARGUMENT... With -icount, the guest's clock counts instructions, so slow emulation and a
# busy host cause no timeouts.
boot() {
	exec "$@" -accel tcg -icount shift=0,sleep=off -m 3G -nic none -display none -serial stdio -no-reboot \
		-kernel "$debian"/boot/vmlinuz-*
}
kernel_flags='quiet panic=-1 mitigations=off'

case $package in
*_amd64.deb)
	debian=$(sh "$here/debian-root.sh" amd64)
	cp -a "$debian/." root
	cp "$package" root/test/dynamo.deb
	cp "$here/test.service" root/etc/systemd/system
	mkfs.ext4 -q -d root disk.img 4G
	boot qemu-system-x86_64 -cpu Nehalem -drive file=disk.img,format=raw,if=virtio,cache=unsafe \
		-initrd "$debian"/boot/initrd.img-* -append "$kernel_flags console=ttyS0 root=/dev/vda rw systemd.unit=test.service"
	;;
*_arm64.tar.gz)
	debian=$(sh "$here/debian-root.sh" arm64)
	tar -xzf "$package" -C root --strip-components=1
	cp "$debian/bin/busybox" root/bin
	(cd root && find . | cpio --quiet --create --format newc) >initrd
	boot qemu-system-aarch64 -machine virt -cpu neoverse-n1 \
		-initrd initrd -append "$kernel_flags console=ttyAMA0 rdinit=/bin/busybox -- sh /test/guest-arm64.sh"
	;;
esac
