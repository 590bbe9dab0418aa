#!/bin/sh
# Usage: lint.sh PACKAGE...
#
# Runs gofumpt, go vet, staticcheck and the modernisers of go fix on packages of the module in the
# current directory, such as ./node/api or ./... Run "make linters" first.
set -eu
GO=${GO:-go}
linters=$(dirname "$0")/../bin/linters
export GOGC=400

# no_diff fails if the command fails or prints a diff.
no_diff() {
	if ! diff=$("$@") || [ -n "$diff" ]; then
		printf '%s\nlint failed: %s\n' "$diff" "$*" >&2
		exit 1
	fi
}

for package; do
	no_diff find "${package%/...}" -name node_modules -prune -o -name '*.go' -exec "$linters/gofumpt" -d {} +
done
"$GO" vet "$@"
"$linters/staticcheck" "$@"
no_diff "$GO" fix -diff "$@"
