#!/bin/sh
# Usage: host.sh OUTPUT [CLANG]
#
# Compiles engine.c and the three scripts into the host module, which adapts QuickJS to the resolver ABI.
# "make plugins" runs this script. The result is committed as host.wasm, so build.sh needs no clang.
set -eu
out=$1
clang=${2:-clang}
source=$(dirname "$0")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Turn the call "prelude(globals)(helpers)" into a C string of octal escapes.
{
	printf '#define PRELUDE "'
	cat "$source/prelude.js" "$source/globals.js" "$source/helpers.js" | od -An -v -to1 | tr -d ' \n' | sed 's/.../\\&/g' | tr -d '\n'
	echo '"'
} >"$work/prelude.h"
"$clang" --target=wasm32 -std=c11 -Os -mbulk-memory -ffreestanding -I"$work" \
	-Wall -Wextra -Werror -Wno-unused-parameter -c -o "$work/engine.o" "$source/engine.c"
"$clang" --target=wasm32 -nostdlib -Wl,--no-entry -Wl,--strip-all -Wl,--import-memory \
	-Wl,--import-table -Wl,--table-base=533 \
	-Wl,--global-base=1024 -Wl,-z,stack-size=32768 -o "$out" "$work/engine.o"
