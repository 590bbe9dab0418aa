#!/bin/sh
# Usage: clang.sh [CLANG]
#
# Prints the path of a clang that can build WebAssembly: CLANG if it exists and has wasm-ld, otherwise
# the version in plugins/COMPILER. With INSTALL=yes, it installs that version from conda-forge into
# the user's cache directory.
set -eu
clang=${1-clang}
if [ -n "$clang" ] && linker=$("$clang" --print-prog-name=wasm-ld 2>/dev/null) && command -v "$linker" >/dev/null; then
	command -v "$clang"
	exit
fi
version=$(sed -n 's/^clang version \([0-9.]*\).*/\1/p' "$(dirname "$0")/../plugins/COMPILER")
dir=${XDG_CACHE_HOME:-$HOME/.cache}/dynamo-clang-$version
if [ ! -x "$dir/bin/wasm-ld" ]; then
	if [ "${INSTALL:-no}" != yes ] || ! command -v micromamba >/dev/null; then
		echo "there is no ${clang:-clang $version} with wasm-ld" >&2
		exit 1
	fi
	micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "clang=$version" "lld=$version" >&2
fi
echo "$dir/bin/clang"
