#!/bin/sh
# Usage: long-test.sh PACKAGE FLAG...
#
# Runs long tests of one package, for "make test-long". Simulations run so that their seeds replay.
set -eu
cd "$(dirname "$0")/.."
package=$1
shift
case $package in
*/sim/drill) exec tools/sim/seeded.sh "$package" -timeout 60m -drill.skipquick "$@" ;; # the quick tests have the others
*/sim/mistakes | */sim/storm) exec tools/sim/seeded.sh "$package" -timeout 60m "$@" ;;
*) exec "${GO:-go}" test "$package" -timeout 60m "$@" ;;
esac
