#!/bin/sh
# Fails if a public Go package has changed incompatibly since a release. "make apidiff" runs it.
set -eu
cd "$(dirname "$0")/.."
apidiff=$PWD/bin/linters/apidiff

# Releases are identified by commit, because a clone may have no tags.
releases='0.1=3c36d062c020 0.2=38bd0510cbc4'
packages='client node node/config node/schema plugins resolver resolver/laws'

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
status=0

# compare PACKAGE [VARIABLE=VALUE...] compares a package with its version in the directory $old.
compare() {
	package=$1
	shift
	[ -d "$old/$package" ] || return 0
	(cd "$old" && env "$@" "$apidiff" -w "$work/api" "dynamo/$package")
	changes=$(env "$@" "$apidiff" -incompatible "$work/api" "dynamo/$package")
	if [ -n "$changes" ]; then
		printf '%s is incompatible with release %s:\n%s\n' "$package" "$version" "$changes"
		status=1
	fi
}

for release in $releases; do
	version=${release%=*} commit=${release#*=}
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "SKIPPED: compatibility with release $version is NOT CHECKED: commit $commit is not in the history (git fetch --unshallow)"
		continue
	fi
	echo "comparing with release $version"
	old=$work/$version
	mkdir "$old"
	git archive "$commit" | tar -x -C "$old"
	for name in $packages; do
		compare "$name"
	done
	guests=$(cd "$old" && "${GO:-go}" list ./resolver/guest/...)
	for name in $guests; do
		compare "${name#dynamo/}"
		compare "${name#dynamo/}" GOOS=wasip1 GOARCH=wasm
	done
done
exit $status
