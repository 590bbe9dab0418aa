#!/usr/bin/env bash
# Usage: go-build.sh ARGUMENT...
#
# Runs "go build", and prints how many packages it has compiled so far.
set -o pipefail
"${GO:-go}" build -v "$@" 2>&1 | {
	count=0
	while IFS= read -r line; do
		if [[ ! $line =~ ^[a-z][A-Za-z0-9._/-]*$ ]]; then
			printf '%s\n' "$line" # an error, or a download
		elif ((++count % 50 == 0)); then
			echo "compiled $count packages"
		fi
	done >&2
}
