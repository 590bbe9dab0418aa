# Checks of a running cluster that the platforms share. The including script defines
# "via NUMBER ARGUMENT...", which runs dynamo with node 1, 2 or 3 as its endpoint.

# eventually COMMAND... repeats a command until it succeeds, for at least two minutes.
eventually() {
	for _ in $(seq 120); do
		"$@" && return
		sleep 1
	done
	return 1
}

wait_until_synced() {
	for node in 1 2 3; do
		eventually via $node health --synced
	done
}

# write_conflict KEYSPACE RESOLVER uploads a resolver, and writes two concurrent carts.
write_conflict() {
	via 1 keyspace create "$1"
	via 1 resolver upload "$1" "$2" --check off
	via 1 kv put "$1" alice '{"items":{"apples":3}}'
	via 2 kv put "$1" alice '{"items":{"bread":1}}'
}

# expect_merged KEYSPACE reads the cart through each node. The command fails while the node still
# compiles the resolver, but its first success must have the right value.
expect_merged() {
	for node in 1 2 3; do
		[ "$(eventually via $node kv get "$1" alice | tail -n 1)" = '{"items":{"apples":3,"bread":1}}' ]
	done
}
