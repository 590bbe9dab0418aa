#!/bin/sh
# Usage: tools/sim/seeded.sh ARGUMENT...
#
# Runs "go test" with the overlay of internal/seeded, so that each seed of a storm, a drill or a plan of mistakes replays
# exactly. If the overlay does not fit this Go, it says so, and runs the tests without it.
#
# SEEDED=no leaves the overlay out. MUTANTS=yes adds the mutants of sim/mutants.
set -eu
cd "$(dirname "$0")/../.."
GO=${GO:-go}

# With the settings of the Makefile, a command that is run by hand builds the same test, and reuses its packages.
export CGO_ENABLED=0 GOFLAGS="${GOFLAGS-} -trimpath -vet=off -gcflags=all=-dwarf=false"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
overlay=$work/overlay.json
tags=

echo '{}' >"$overlay"
if [ "${MUTANTS:-no}" = yes ]; then
	"$GO" run ./sim/mutants/generate "$work" >/dev/null
	tags=mutants
fi

# add_seeded also compiles the edited packages, because an edit can fit although a name that it uses is gone.
add_seeded() {
	"$GO" run ./internal/seeded/overlay "$("$GO" env GOROOT)" "$("$GO" env GOMODCACHE)" "$work" &&
		"$GO" build -tags seeded -overlay "$overlay" ./internal/seeded
}

if [ "${SEEDED:-yes}" != no ]; then
	cp "$overlay" "$work/plain.json"
	if add_seeded 2>"$work/reason"; then
		tags=$tags,seeded
	else
		echo "SKIPPED: seeds do NOT replay: $(grep -v '^#' "$work/reason" | head -n 1)" >&2
		overlay=$work/plain.json
	fi
fi
"$GO" test -tags "$tags" -overlay "$overlay" "$@"
