#!/bin/sh
# Compiles the ready-made resolvers anew and compares them with those in the tree: check.sh [CLANG]. Another compiler
# than the one in COMPILER gives other bytes, so there is nothing to compare then; the test of package seal still
# tells whether a source was changed since.
set -eu
clang=${1:-clang}
cd "$(dirname "$0")"
have=$(./build.sh --version "$clang" 2>/dev/null || true)
want=$(cat COMPILER)
if [ "$have" != "$want" ]; then
	echo "SKIPPED: the committed modules are not compared: found ${have:-no clang}, but they were built with $want"
	exit 0
fi
out=$(mktemp -d)
tools=$(mktemp -d)
trap 'rm -rf "$out" "$tools"' EXIT
# Where binaryen is installed, clang may run its wasm-opt, which refuses the modules. So must nobody here.
printf '#!/bin/sh\necho "wasm-opt was run" >&2\nexit 1\n' >"$tools/wasm-opt"
chmod +x "$tools/wasm-opt"
PATH="$tools:$PATH" ./build.sh "$out" "$clang"
(cd .. && ${GO:-go} run ./plugins/seal plugins "$out")
diff -r "$out" wasm
PATH="$tools:$PATH" js/host.sh "$out/host.wasm" "$clang"
cmp "$out/host.wasm" js/host.wasm
echo "plugins-check: the modules are those of their sources"
