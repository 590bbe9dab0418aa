#!/bin/sh
# Usage: tools/sim/replay.sh FIRST STORMS PLANS
#
# Checks that seeds replay. From the seed FIRST on, it runs storms, plans of mistakes and a few drills twice: in a batch,
# and then each alone, with its trace and another rate of garbage collection. It fails if two schedules differ.
set -eu
cd "$(dirname "$0")/../.."
first=$1 storms=$2 plans=$3
drills='equal-changes|records-move|read-hangs'
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

tools/sim/seeded.sh -c -o "$work/" ./internal/seeded ./sim/storm ./sim/mistakes ./sim/drill
"$work/seeded.test" -test.v >"$work/log" || { cat "$work/log" && exit 1; }
if grep -q -- '--- SKIP' "$work/log"; then
	exit 0 # seeded.sh has said why
fi

# schedules PACKAGE FLAG... prints a line "TEST DIGEST" for each run. Whether a run passes is left to other checks, but it
# fails if the process crashes, because the later runs are then missing.
schedules() {
	binary=$work/$1.test
	shift
	"$binary" -test.v -test.timeout 1h "$@" >"$work/log" 2>&1 || true
	sed -n 's/^ *[a-z_]*\.go:[0-9]*: schedule of \(.*\): \([0-9a-f]*\), .*/\1 \2/p' "$work/log"
	grep -aqxE 'PASS|FAIL' "$work/log"
}

# compare PACKAGE TESTS FLAG... runs the tests that match a pattern twice.
compare() {
	package=$1 tests=$2
	shift 2
	if ! GOGC=400 schedules "$package" -test.run "$tests" "$@" >"$work/batch"; then
		echo "--- FAIL: the batch of $package has crashed:"
		grep -a -m 1 -A 30 -E '^(panic|fatal error):' "$work/log"
		return 1
	fi
	differing=0
	while read -r test digest; do
		alone="^$(echo "$test" | sed 's|/|$/^|g')\$"
		if [ "$(GOGC=200 schedules "$package" -test.run "$alone" "$@" "-$package.trace")" != "$test $digest" ]; then
			echo "--- FAIL: $test does not replay; compare the output of two runs of:"
			echo "    tools/sim/seeded.sh ./sim/$package -count=1 -v -run '$alone' $* -seeded.turns"
			differing=$((differing + 1))
		fi
	done <"$work/batch"
	runs=$(grep -c . "$work/batch" || true)
	echo "$package: $differing of $runs runs do not replay"
	[ "$differing" = 0 ] && [ "$runs" != 0 ]
}

status=0
compare storm '^TestStorm$' -storm.first "$first" -storm.seeds "$storms" -storm.length 8s || status=1
compare mistakes '^TestRandom$' -mistakes.first "$first" -mistakes.seeds "$plans" || status=1
compare drill "^TestDrills\$/^($drills)\$" -drill.first "$first" || status=1
exit $status
