#!/bin/sh
# Prints the costs of requests and resolvers, and compares them with testdata. Then prints the table of growth.
# Usage: tests/costs/run.sh [test flags]
#
# If valgrind is installed, it then counts instructions, unless INSTRUCTIONS is "no". If it is the name of a
# directory, callgrind's files stay there.
set -eu
cd "$(dirname "$0")"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
${GO:-go} test -c -o "$tmp/costs.test" .
"$tmp/costs.test" -test.run '^Test(Costs|ResolverCosts|DropCosts|RoundTrips|Growth)$' -costs "$@"

if [ "${INSTRUCTIONS:-}" != no ] && command -v valgrind >/dev/null; then
	out=${INSTRUCTIONS:-$tmp}/callgrind
	# Valgrind cannot follow the signals with which Go preempts goroutines.
	GOMAXPROCS=1 GODEBUG=asyncpreemptoff=1 valgrind --quiet --tool=callgrind --callgrind-out-file="$out" \
		--compress-strings=no --compress-pos=no --separate-recs=1 --dump-before=dynamo/tests/costs.markForCallgrind \
		"$tmp/costs.test" -test.run '^TestCosts$' -costs -callgrind "$out" "$@"
fi
