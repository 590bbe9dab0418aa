#!/bin/sh
# Runs every fuzz target of the module for FUZZTIME, two at a time with one worker each.
#
# Before Go 1.27, the fuzzer can fail with a spurious "context deadline exceeded" when FUZZTIME ends
# (go.dev/issue/75804). Such a run is retried, unless it found a failing input.
set -eu
GO=${GO:-go}

# "one BINARIES FOUND PACKAGE DIR TARGET" fuzzes one target and then prints its output.
one() {
	binaries=$1 found=$2 package=$3 dir=$4 target=$5 tries=1
	log=$(mktemp "$binaries/log.XXXXXX")
	while true; do
		(cd "$dir" && "$binaries/$package/test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "${FUZZTIME:-3s}" -test.fuzzminimizetime 1s \
			-test.parallel 1 -test.fuzzcachedir "$found/$package") >"$log" 2>&1 && status=0 || status=$?
		if [ "$status" = 0 ] || [ "$tries" = 3 ] || ! grep -q 'context deadline exceeded' "$log" || grep -qE 'Failing input|panic:' "$log"; then
			break
		fi
		tries=$((tries + 1))
	done
	{ echo "fuzz $package $target" && cat "$log"; } >"$log.all"
	cat "$log.all" # in one piece, so that parallel runs do not interleave
	[ "$status" = 0 ] || exit 255 # 255 stops xargs
}
if [ "${1:-}" = one ]; then
	"$@"
	exit
fi

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
module=$($GO list -m)
found=$($GO env GOCACHE)/fuzz # the corpus cache of `go test -fuzz`

targets() { grep -hoE '^func Fuzz[A-Za-z0-9_]+' "$1"/*_test.go 2>/dev/null | sed 's/func //' | sort -u; }

pairs=$($GO list -f '{{.ImportPath}}:{{.Dir}}' ./...)
for pair in $pairs; do
	package=${pair%%:*} dir=${pair#*:}
	for target in $(targets "$dir"); do
		echo "$package $dir $target"
	done
done >"$tmp/targets"
[ -s "$tmp/targets" ] || { echo "no fuzz target found"; exit 1; }

# Link one test binary per package, two at a time, because the linker uses one core.
#
# GUIDES is the -gcflags pattern of the packages to instrument for coverage. It defaults to this
# module; if empty, only the target's package is instrumented. Instrumenting the dependencies would
# take minutes.
cut -d ' ' -f 1 "$tmp/targets" | uniq | xargs -P 2 -I '{}' "$GO" test -c -ldflags='-s -w' -gcflags="${GUIDES-$module/...=}-d=libfuzzer -dwarf=false" -o "$tmp/{}/test" '{}'
xargs -P 2 -L 1 "$0" one "$tmp" "$found" <"$tmp/targets"
echo "$(wc -l <"$tmp/targets") fuzz targets ran"
