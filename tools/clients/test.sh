#!/bin/sh
# Usage: test.sh [GO TEST FLAG...]
#
# Builds the packages of the TypeScript and Python clients in dist/clients, installs them in a
# temporary directory, and runs their tests and the conformance scenario.
set -eu
cd "$(dirname "$0")/../.."
PATH=$PWD/bin/python-tools/bin:$PATH
packages=$PWD/dist/clients
project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT
rm -rf "$packages"
mkdir -p "$packages"

if command -v npm >/dev/null; then
	make client/js/dist/index.js
	(cd client/js && npm pack --silent --pack-destination "$packages")
	npm install --offline --no-audit --no-fund --prefix "$project" "$packages"/*.tgz
	node --test client/js/test/*.js
	cp tests/clients/testdata/driver.mjs "$project"
	set -- "$@" -js "$project/driver.mjs"
else
	echo 'SKIPPED: the TypeScript client is NOT tested, because npm is missing'
fi

if python3 -c 'import setuptools.command.bdist_wheel, pip' 2>/dev/null; then
	export PYTHONPATH="$project/python"
	cp -R client/python "$project/source" # setuptools writes into the source directory
	python3 -m pip wheel --quiet --no-index --no-build-isolation --wheel-dir "$packages" "$project/source"
	python3 -m pip install --quiet --no-index --target "$PYTHONPATH" "$packages"/*.whl
	python3 -B -m unittest discover -s client/python/tests
	set -- "$@" -python python3
else
	echo 'SKIPPED: the Python client is NOT tested, because pip or setuptools 70.1 is missing; see "make python-tools"'
fi

"${GO:-go}" test -count 1 -timeout 30m ./tests/clients "$@"
