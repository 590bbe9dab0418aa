#!/bin/sh
# Usage: debian.sh DIR PACKAGE CHECKOUT CLUSTER
#
# Installs, runs, upgrades, removes and purges the Debian package in an in-memory overlay of the
# root file system. Run it as root in a private mount namespace, which discards the overlay on exit.
set -eu
work=$1 package=$2 checkout=$3 cluster=$4
mount -t tmpfs -o size=3g tmpfs "$work"
mkdir "$work/root" "$work/changes" "$work/temporary"
mount -t overlay overlay -o "lowerdir=/,upperdir=$work/changes,workdir=$work/temporary" "$work/root"
cp "$package" "$work/root/var/cache/dynamo.deb"
cp "$cluster" "$work/root/var/cache/cluster.yaml"
mkdir -p "$work/root$checkout"
mount -t tmpfs tmpfs "$work/root$checkout" # hide the sources from the package
mount -t proc proc "$work/root/proc"
mount --rbind /dev "$work/root/dev"
inside() { chroot "$work/root" "$@"; }

inside dpkg --no-triggers -i /var/cache/dynamo.deb
inside id dynamo
[ "$(inside stat -c '%U %a' /var/lib/dynamo)" = 'dynamo 750' ]
[ "$(inside stat -c '%U %a' /etc/default/dynamo)" = 'root 600' ]
inside install -m 640 -g dynamo /var/cache/cluster.yaml /etc/dynamo/cluster.yaml
echo '#DYNAMO_FLAGS=mine' >"$work/root/etc/default/dynamo"
if [ -x "$work/root/usr/bin/systemd-analyze" ]; then
	inside systemd-analyze verify /usr/lib/systemd/system/dynamo@.service
else
	echo "SKIPPED: no systemd-analyze here, so the unit is not checked"
fi

# The test stops the cluster with a signal to this shell.
chroot "$work/root" setpriv --reuid dynamo --regid dynamo --clear-groups sh -c 'cd /var/lib/dynamo && exec dynamo up -f /etc/dynamo/cluster.yaml' &
nodes=$!
trap 'kill "$nodes"' TERM
wait "$nodes" || wait "$nodes" # the signal interrupts the first wait
trap - TERM

[ -d "$work/root/var/lib/dynamo/n1" ]

# An upgrade restarts the nodes unless policy-rc.d forbids it. A fake systemctl records the calls.
mkdir -p "$work/root/run/systemd/system"
printf '#!/bin/sh\necho "$*" >>/systemctl.log\n' >"$work/root/usr/bin/systemctl"
printf '#!/bin/sh\nexit 101\n' >"$work/root/usr/sbin/policy-rc.d"
chmod +x "$work/root/usr/bin/systemctl" "$work/root/usr/sbin/policy-rc.d"
inside dpkg --no-triggers -i /var/cache/dynamo.deb
[ "$(grep -c restart "$work/root/systemctl.log")" = 0 ]
rm "$work/root/usr/sbin/policy-rc.d"
inside dpkg --no-triggers -i /var/cache/dynamo.deb
grep -qF 'try-restart dynamo@*.service' "$work/root/systemctl.log"
[ "$(cat "$work/root/etc/default/dynamo")" = '#DYNAMO_FLAGS=mine' ]
inside dpkg --no-triggers -r dynamo
[ ! -e "$work/root/usr/bin/dynamo" ]
[ "$(cat "$work/root/etc/default/dynamo")" = '#DYNAMO_FLAGS=mine' ]
inside dpkg --no-triggers -P dynamo 2>&1 | tee "$work/purge"
grep -q '/var/lib/dynamo stays' "$work/purge"
[ ! -e "$work/root/etc/default/dynamo" ]
[ -d "$work/root/var/lib/dynamo/n1" ]
[ -e "$work/root/etc/dynamo/cluster.yaml" ]
