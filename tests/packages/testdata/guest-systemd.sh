# Installs the Debian package, and takes three nodes through their life under systemd. vm.sh runs it.
set -eux
. /test/checks.sh
trap '[ $? = 0 ] || journalctl --no-pager --lines 100 --unit "dynamo@*"' EXIT

via() {
	endpoint=http://127.0.0.1:710$1
	shift
	dynamo "$@" --endpoint "$endpoint"
}
property() { systemctl show --value --property "$1" dynamo@n1; }
has_property() { [ "$(property "$1")" = "$2" ]; }

dpkg --install /test/dynamo.deb
install -m 640 -g dynamo /test/vm.yaml /etc/dynamo/cluster.yaml
export DYNAMO_TOKEN=the-first-token
echo $DYNAMO_TOKEN | install -m 640 -g dynamo /dev/stdin /etc/dynamo/ops.token

# The start returns when the node is ready.
systemctl enable --now dynamo@n1 dynamo@n2 dynamo@n3
via 1 health
pid=$(property MainPID)
[ "$(stat -c %U "/proc/$pid")" = dynamo ]

# The unit's restrictions allow compiling and running resolvers.
wait_until_synced
write_conflict modules /test/cart.wasm
expect_merged modules
[ "$(journalctl --unit 'dynamo@*' | grep -cE 'level=ERROR|page tracking is unavailable')" = 0 ]

# A reload keeps the process, which then accepts the new token.
DYNAMO_TOKEN=the-second-token
echo $DYNAMO_TOKEN >/etc/dynamo/ops.token
systemctl reload 'dynamo@*'
expect_merged modules
has_property MainPID "$pid"

# A crashed node is restarted. After SIGABRT, it exits with status 2, as after a panic.
restarts=0
for signal in KILL ABRT; do
	kill -$signal "$(property MainPID)"
	restarts=$((restarts + 1))
	eventually has_property NRestarts $restarts
	wait_until_synced
	expect_merged modules
done

# An upgrade restarts the nodes.
pid=$(property MainPID)
dpkg --install /test/dynamo.deb
has_property ActiveState active
[ "$(property MainPID)" != "$pid" ]
expect_merged modules

# A node stops gracefully; otherwise its state would be "failed".
systemctl stop dynamo@n1
has_property ActiveState inactive

# Purging stops and disables the other nodes, and keeps the data.
dpkg --purge dynamo
[ "$(pgrep --count --uid dynamo)" = 0 ]
[ ! -L /etc/systemd/system/multi-user.target.wants/dynamo@n2.service ]
[ -d /var/lib/dynamo/n2 ]
echo 'all checks passed'
