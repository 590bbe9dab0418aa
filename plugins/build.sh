#!/bin/sh
# Usage: build.sh OUT [CLANG]. Compiles the built-in resolvers into the directory OUT. If OUT is
# --version, prints the compiler and linker versions instead. Equal versions give identical bytes.
set -eu
out=$1
clang=${2:-clang}
if [ "$out" = --version ]; then
	"$clang" --version | head -n 1
	"$("$clang" --print-prog-name=wasm-ld)" --version
	exit 0
fi
cd "$(dirname "$0")"
object=$(mktemp)
trap 'rm -f "$object"' EXIT
# Compile and link separately. When linking with -O, clang runs wasm-opt if it is installed, which
# rejects memory.copy and would change the bytes.
for source in src/*.c; do
	name=$(basename "$source" .c)
	"$clang" --target=wasm32 -std=c11 -Os -mbulk-memory -ffreestanding \
		-Wall -Wextra -Werror -Wno-unused-function -c -o "$object" "$source"
	"$clang" --target=wasm32 -nostdlib \
		-Wl,--no-entry -Wl,--strip-all -Wl,--stack-first -Wl,-z,stack-size=32768 \
		-o "$out/$name.wasm" "$object"
done
