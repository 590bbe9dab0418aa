# Runs three nodes on an arm64 kernel. vm.sh starts it as the machine's first process.
set -eux
. /test/checks.sh
trap '[ $? = 0 ] || tail -n 30 /tmp/*.log || true; poweroff -f' EXIT

export PATH=/bin
/bin/busybox mkdir -p /proc /dev /tmp
/bin/busybox mount -t proc proc /proc
/bin/busybox --install -s /bin
mount -t devtmpfs devtmpfs /dev
mkdir /dev/shm
mount -t tmpfs tmpfs /dev/shm
ip link set lo up
[ "$(uname -m)" = aarch64 ]

via() {
	endpoint=http://127.0.0.1:710$1
	shift
	dynamo "$@" --endpoint "$endpoint"
}
start() { dynamo serve -f /test/vm.yaml --node "$1" >>"/tmp/$1.log" 2>&1 & }

export DYNAMO_TOKEN=the-first-token
echo $DYNAMO_TOKEN >/test/ops.token
start n1
start n2
start n3
wait_until_synced
write_conflict carts builtin:cart
expect_merged carts
write_conflict modules /test/cart.wasm
expect_merged modules
[ "$(cat /tmp/*.log | grep -cE 'level=ERROR|page tracking is unavailable')" = 0 ]

# n3 crashes, misses a write, recovers, and then stops gracefully.
kill -KILL $!
via 1 kv put default hello world
start n3
wait_until_synced
[ "$(via 3 kv get default hello --r all)" = world ]
expect_merged modules
kill $!
wait $!
echo 'all checks passed'
