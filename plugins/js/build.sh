#!/bin/sh
# Usage: build.sh DIR
#
# Links host.wasm with QuickJS from npm, and writes the compressed engine and its licence to DIR.
# Needs Node.js and npm. package-lock.json pins both packages, so the output is reproducible.
set -eu
out=$(cd "$1" && pwd)
cd "$(dirname "$0")"
# If this build fails, an outdated engine must not end up in the binary.
rm -f "$out/engine.wasm.gz"
if ! command -v node >/dev/null || ! command -v npm >/dev/null; then
	echo "cannot build the JavaScript engine: Node.js or npm is not installed" >&2
	exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp package.json package-lock.json "$work"
(cd "$work" && npm ci --loglevel=error --prefer-offline --fetch-retries=1 --no-fund --no-audit --ignore-scripts >/dev/null)
tool() {
	name=$1
	shift
	"$work/node_modules/.bin/$name" --enable-bulk-memory --enable-nontrapping-float-to-int --enable-sign-ext --enable-mutable-globals \
		--enable-multivalue --enable-reference-types "$@"
}
# wasm-ld imports the memory and the table from "env". wasm-merge needs the name of the module that exports them.
node -e 'let [from, to] = process.argv.slice(1)
	fs.writeFileSync(to, fs.readFileSync(from, "latin1").replace(/env(\x06memory|\x19__indirect_function_table)/g, "qjs$1"), "latin1")' host.wasm "$work/linked.wasm"
node patch.cjs "$work/node_modules/quickjs-wasi/quickjs.wasm" "$work/quickjs.wasm"
tool wasm-merge "$work/linked.wasm" env "$work/quickjs.wasm" qjs --skip-export-conflicts -o "$work/all.wasm"
tool wasm-metadce "$work/all.wasm" --graph-file=exports.json -o "$work/engine.wasm" >/dev/null
cat "$work/node_modules/quickjs-wasi/LICENSE" >"$out/LICENSE"
gzip -9 -n -c "$work/engine.wasm" >"$work/engine.wasm.gz"
mv "$work/engine.wasm.gz" "$out"
