#!/bin/sh
# Usage: released.sh [VERSION...]
#
# Runs the client tests of earlier releases against the clients and nodes of the working tree: the conformance
# scenario, and the Go, TypeScript, Yjs and Python tests. released/VERSION.patch adapts the tests to the intended
# changes in docs/reference/compatibility.md, and released/freed.txt lists those that expect a wrong result.
set -eu
cd "$(dirname "$0")/../.."
PATH=$PWD/bin/python-tools/bin:$PATH
tests='tests/clients client/js/test client/python/tests'
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# skip_freed FILE... disables the tests of freed.txt in the given files.
skip_freed() {
	sed -n 's/^\([^#][^|]*\)|.*/\1/p' tools/clients/released/freed.txt | while read -r name; do
		case $name in
		Test*) printf '%s\n' "s/^func $name(t .*/& t.SkipNow()/" ;;
		test_*) printf '%s\n' "s/def $name(/def skipped_$name(/" ;;
		*) printf '%s\n' "s/test(\\(.$name\\)/test.skip(\\1/" ;;
		esac
	done >"$work/freed.sed"
	for file; do
		sed -f "$work/freed.sed" "$file" >"$work/edited" && mv "$work/edited" "$file"
	done
}

# test_release VERSION COMMIT replaces the tests in a copy of the working tree, and runs them.
test_release() {
	if ! git cat-file -e "$2^{commit}" 2>/dev/null; then
		echo "SKIPPED: the client tests of release $1 are NOT run: the git history lacks $2"
		return
	fi
	echo "--- the client tests of release $1"
	tree=$work/$1
	mkdir "$tree"
	{
		git ls-files --cached --others --exclude-standard
		printf '%s\n' plugins/js/module/engine.wasm.gz client/js/node_modules client/js/dist
	} | while read -r path; do
		if [ -e "$path" ]; then echo "$path"; fi
	done | tar -c -T - | tar -x -C "$tree"
	for directory in $tests; do
		rm -r "${tree:?}/$directory"
		git archive "$2" "$directory" | tar -x -C "$tree"
	done
	case $1 in
	0.4 | 0.5) ;; # the mock nodes of their Go tests lack X-Dynamo-Node, which the client has required since 0.6
	*)
		rm "$tree"/client/*_test.go
		git archive "$2" ':(glob)client/*_test.go' | tar -x -C "$tree"
		;;
	esac
	case $1 in
	0.7 | 0.8) cp tests/clients/silent_test.go "$tree/tests/clients" ;; # it then uses their drivers
	esac
	changes=$PWD/tools/clients/released/$1.patch
	if [ -f "$changes" ]; then
		git -C "$tree" apply --unidiff-zero "$changes"
	fi
	case $1 in
	0.11 | 0.12 | 0.13)
		skip_freed "$tree"/client/*_test.go "$tree"/tests/clients/*_test.go "$tree"/client/js/test/*.js "$tree"/client/python/tests/*.py
		;;
	esac
	"${GO:-go}" -C "$tree" test -count 1 ./client
	"$tree/tools/clients/test.sh"
}

[ $# != 0 ] || set -- 0.4 0.5 0.6 0.7 0.8 0.9 0.10 0.11 0.12 0.13
for version; do
	case $version in
	0.4) test_release 0.4 d20be2e8 ;;
	0.5) test_release 0.5 fd55dd2e ;;
	0.6) test_release 0.6 18a6e278 ;;
	0.7) test_release 0.7 7991b275 ;;
	0.8) test_release 0.8 8a51090b ;;
	0.9) test_release 0.9 914ca559 ;;
	0.10) test_release 0.10 22d7b9e8 ;;
	0.11) test_release 0.11 10922bbd ;;
	0.12) test_release 0.12 93b2f81d ;;
	0.13) test_release 0.13 495591e3 ;;
	*) echo "unknown release $version" >&2 && exit 2 ;;
	esac
done
