#!/bin/bash
# Usage: image.sh DIR CHECKOUT ARCHIVE
#
# Builds the last stage of the Containerfile with Podman, and runs compose.yaml. The archive stands in
# for the first stage, so no image is pulled. Run it as root in new network, mount and PID namespaces,
# which take all containers with them on exit.
set -eux
work=$1 checkout=$2 archive=$3
configs=$checkout/configs/containers
. "$checkout/tests/packages/testdata/checks.sh"
cd "$work"

# Podman gets its own storage and settings, and must leave the host's cgroups alone.
ip link set lo up
for dir in /run /dev/shm /var/lib; do
	mount -t tmpfs tmpfs $dir
done
if [ -d /sys/fs/cgroup/unified ]; then
	mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup # crun does not support the hybrid layout
fi
mount -o remount,bind,ro /sys/fs/cgroup
export STORAGE_DRIVER=vfs CONTAINERS_CONF=$work/containers.conf DOCKER_HOST=unix://$work/podman.sock
cat >"$CONTAINERS_CONF" <<END
containers = {cgroups = "disabled", default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]}
engine = {runtime = "crun", cgroup_manager = "cgroupfs", events_logger = "file"}
network = {network_backend = "netavark", network_config_dir = "$work/networks"}
END

mkdir -p stage/package stage/empty/data stage/etc/ssl/certs
mkdir -m 1777 stage/empty/tmp
tar -xzf "$archive" -C stage/package --strip-components=1
cp /etc/ssl/certs/ca-certificates.crt stage/etc/ssl/certs
printf 'FROM scratch AS build\nCOPY . /\n' >Containerfile
sed -n '/^FROM scratch/,$p' "$configs/Containerfile" >>Containerfile
podman build --quiet --pull=never --layers=false --format docker --file Containerfile --tag dynamo stage

podman system service --time 0 "$DOCKER_HOST" &
eventually test -S podman.sock
compose() { docker-compose --progress quiet --file "$configs/compose.yaml" "$@"; }
via() { podman exec "dynamo-n$1-1" dynamo "${@:2}"; }
trap '[ $? = 0 ] || compose logs --tail 30' EXIT

compose up --detach --no-build
wait_until_synced
eventually podman healthcheck run dynamo-n1-1
[ "$(stat -c %u "/proc/$(podman inspect --format '{{.State.Pid}}' dynamo-n1-1)")" = 65532 ]
podman cp "$checkout/examples/guests/rust/cart.wasm" dynamo-n1-1:/tmp
write_conflict modules /tmp/cart.wasm
expect_merged modules

# The published ports work.
stage/package/bin/dynamo kv put default hello world --endpoint http://127.0.0.1:7101
[ "$(stage/package/bin/dynamo kv get default hello --endpoint http://127.0.0.1:7103)" = world ]

compose stop
[ "$(podman inspect --format '{{.State.ExitCode}}' dynamo-n1-1)" = 0 ]
compose down

# New containers find the data in the volumes, and need no writable root and no capabilities.
echo 'services: {n1: &restricted {read_only: true, cap_drop: [ALL]}, n2: *restricted, n3: *restricted}' >restricted.yaml
compose --file restricted.yaml up --detach --no-build
wait_until_synced
expect_merged modules
compose down
echo 'all checks passed'
