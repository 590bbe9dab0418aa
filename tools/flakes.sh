#!/bin/sh
# Usage: flakes.sh RUNS PATTERN PACKAGE...
#
# Searches for tests whose result depends on scheduling, on their order or on a seed. It runs the quick tests that match
# the pattern RUNS times, in more processes at once than there are cores. "make flakes" runs it.
set -eu
GO=${GO:-go}

# "once BINARY PATTERN PACKAGE" runs the tests with a new seed, and with 1 or 8 threads.
if [ "$1" = once ]; then
	seed=$(($(od -An -N2 -tu2 /dev/urandom) + 1))
	export GOMAXPROCS=$((1 + seed % 2 * 7)) RAPID_SEED=$seed TEST_SEED=$seed
	echo "repeat this run with: GOMAXPROCS=$GOMAXPROCS RAPID_SEED=$seed TEST_SEED=$seed go test $4 -short -count 1 -shuffle $seed -run '$3'"
	# Otherwise rapid would save a failing input in testdata, and "make test" would replay it.
	RAPID_NOFAILFILE=true exec "$2" -test.short -test.shuffle "$seed" -test.run "$3"
fi

cd "$(dirname "$0")/.."
root=$PWD runs=$1 pattern=$2
shift 2
packages=$("$GO" list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' "$@")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$GO" -C tools build -o "$work/" golang.org/x/tools/cmd/stress

status=0
for package in $packages; do
	echo "$package"
	"$GO" test -c -o "$work/test" "$package"
	cd "$("$GO" list -f '{{.Dir}}' "$package")"
	"$work/stress" -count "$runs" -p $((3 * $(getconf _NPROCESSORS_ONLN))) -timeout 30m \
		"$root/tools/flakes.sh" once "$work/test" "$pattern" "$package" || status=1
	cd "$root"
done
exit $status
