#!/bin/sh
# Usage: check.sh [CLANG]. Rebuilds the built-in resolvers and compares them with the committed
# modules. The check is skipped unless the compiler matches COMPILER, because the bytes would
# differ. The test in package seal still detects changed sources.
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
# Fail if clang runs wasm-opt, which would break the build on machines that have binaryen.
printf '#!/bin/sh\necho "wasm-opt was run" >&2\nexit 1\n' >"$tools/wasm-opt"
chmod +x "$tools/wasm-opt"
PATH="$tools:$PATH" ./build.sh "$out" "$clang"
(cd .. && ${GO:-go} run ./plugins/seal plugins "$out")
diff -r -x wasm.go "$out" wasm
PATH="$tools:$PATH" js/host.sh "$out/host.wasm" "$clang"
cmp "$out/host.wasm" js/host.wasm
echo "plugins-check: the modules match their sources"
