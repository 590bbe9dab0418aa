#!/bin/sh
# Runs the mutation tests. Usage: tools/sim/mutants.sh [test flags]
set -eu
cd "$(dirname "$0")/../.."
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
MUTANTS=yes tools/sim/seeded.sh -c -o "$tmp/mutants.test" ./sim/mutants
cd sim/mutants
"$tmp/mutants.test" -test.run '^TestMutants$' -test.timeout 3h -test.v "$@"
