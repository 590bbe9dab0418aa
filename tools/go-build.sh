#!/bin/sh
# Usage: go-build.sh ARGUMENT...
#
# Runs "go build", and prints how many packages it has compiled so far.

# The exit code travels as the last line, because not every sh has pipefail.
{
	"${GO:-go}" build -v "$@" 2>&1
	printf '\ngo-build.sh: exit %d\n' $?
} | {
	count=0
	while IFS= read -r line; do
		case $line in
		'') ;;
		'go-build.sh: exit '*) exit "${line##* }" ;;
		[![:lower:]]* | *[![:alnum:]._/-]*) printf '%s\n' "$line" ;; # not a package, but an error or a download
		*)
			count=$((count + 1))
			[ $((count % 50)) != 0 ] || echo "compiled $count packages"
			;;
		esac
	done >&2
	exit 1
}
