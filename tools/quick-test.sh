#!/bin/sh
# Usage: quick-test.sh core|rest FLAG...
#
# Runs "go test" with the flags on the tests that tests/core.txt lists, or on all others.
set -euf
cd "$(dirname "$0")/.."
GO=${GO:-go}
part=$1
shift

list=$(grep '^\.' tests/core.txt)
whole=$(echo "$list" | awk 'NF == 1')
partial=$(echo "$list" | awk 'NF > 1 && !seen[$1]++ { print $1 }')
# TestA and TestB/c become ^TestA$|^TestB$/^c$. With the same pattern, -skip selects exactly what -run does not.
pattern=$(echo "$list" | awk '{ for (i = 2; i <= NF; i++) { gsub("/", "$/^", $i); print "^" $i "$" } }' | paste -s -d '|' -)

# shellcheck disable=SC2086 # names in this project have no spaces
case $part in
core) select=-run ;;
rest)
	select=-skip
	all=$("$GO" list ./...)
	whole=$(echo "$all" | grep -vxF "$("$GO" list $whole $partial)")
	;;
*) echo 'usage: quick-test.sh core|rest FLAG...' >&2 && exit 2 ;;
esac

status=0
# shellcheck disable=SC2086
"$GO" test "$@" $whole || status=$?
# shellcheck disable=SC2086
"$GO" test "$@" "$select" "$pattern" $partial || status=$?
exit $status
