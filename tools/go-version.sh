#!/bin/sh
# Fails, and names the remedy, if the Go in use is too new to build pebble. Its hash map, cockroachdb/swiss,
# depends on the runtime's internals, and excludes each release of Go until it has been tested with it.
# TestNewestGo keeps this number equal to that of swiss.
newest=27

version=$("${GO:-go}" env GOVERSION) || exit
minor=$(echo "$version" | sed -n 's/.*go1\.\([0-9][0-9]*\).*/\1/p')
[ "${minor:-0}" -gt $newest ] || exit 0
cat >&2 <<MESSAGE
$version cannot build dynamo, because a dependency (github.com/cockroachdb/swiss) supports only Go 1.$newest and earlier.
Let Go download and use an earlier release, and run make again:

    export GOTOOLCHAIN=go1.26.8

MESSAGE
exit 1
