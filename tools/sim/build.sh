#!/bin/sh
# Builds the simulator: whole clusters of real nodes as one WebAssembly module. Usage: tools/sim/build.sh OUT [go build flags]
#
# pebble lacks a few OS-specific definitions for wasip1. tools/sim/pebble adds them, and disables the
# bit-flip search in corrupt blocks. A compiler overlay supplies the rest of pebble. A temporary copy
# would put its path into the module and make the build irreproducible.
set -eu
cd "$(dirname "$0")/../.."
case "$1" in /*) out=$1 ;; *) out=$OLDPWD/$1 ;; esac
shift
export GO="${GO:-go}"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
pebble=github.com/cockroachdb/pebble/v2
$GO mod download "$pebble" # go list reports no directory before the download
sources=$($GO list -m -f '{{.Dir}}' "$pebble")
cp go.mod "$tmp/sim.mod"
cp go.sum "$tmp/sim.sum"
$GO mod edit -replace "$pebble=./tools/sim/pebble" "$tmp/sim.mod"
{
	printf '{"Replace":{'
	(cd "$sources" && find . -name testdata -prune -o -type f -not -name '*_test.go' -print) | while IFS= read -r file; do
		file=${file#./}
		[ -e "tools/sim/pebble/$file" ] || printf '%s\n"%s":"%s"' "${comma-}" "$PWD/tools/sim/pebble/$file" "$sources/$file"
		comma=,
	done
	printf '}}\n'
} >"$tmp/overlay.json"
GOOS=wasip1 GOARCH=wasm GOFLAGS= GOGC=off GOMEMLIMIT=2GiB tools/go-build.sh -overlay "$tmp/overlay.json" -modfile "$tmp/sim.mod" -trimpath -buildvcs=false -gcflags=all=-dwarf=false -ldflags='-s -w -buildid= -checklinkname=0' "$@" -o "$out" ./sim/guest
