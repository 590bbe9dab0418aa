#!/bin/sh
# Fails if a public Go package has changed incompatibly since the last release.
# "make apidiff" runs it.
set -eu
cd "$(dirname "$0")/.."
apidiff=$PWD/bin/linters/apidiff

# The release is identified by its commit, because a clone may have no tags.
version=0.4
commit=d20be2e85333
packages='client node node/config node/schema plugins resolver resolver/laws'

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "SKIPPED: API compatibility is NOT CHECKED: the git history lacks release $version ($commit)"
	exit 0
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
old=$work/release
mkdir "$old"
git archive "$commit" | tar -x -C "$old"
status=0

# compare PACKAGE [VARIABLE=VALUE...] compares a package with its released version.
compare() {
	package=$1
	shift
	(cd "$old" && env "$@" "$apidiff" -w "$work/api" "dynamo/$package")
	changes=$(env "$@" "$apidiff" -incompatible "$work/api" "dynamo/$package")
	# LatestFormat is defined as the format of the current release, so its value grows.
	changes=$(echo "$changes" | sed '/^- LatestFormat: value changed/d')
	# The type that Node.Feed returns has moved between internal packages, which no other module can name.
	changes=$(echo "$changes" | sed '\|^- (\*Node)\.Feed: changed from .* to func() \*dynamo/node/internal/requests/feed\.Feed$|d')
	if [ -n "$changes" ]; then
		printf '%s is incompatible with release %s:\n%s\n' "$package" "$version" "$changes"
		status=1
	fi
}

for name in $packages; do
	compare "$name"
done
guests=$(cd "$old" && "${GO:-go}" list ./resolver/guest/...)
for name in $guests; do
	compare "${name#dynamo/}"
	compare "${name#dynamo/}" GOOS=wasip1 GOARCH=wasm
done
[ $status = 0 ] || exit 1
echo "the public packages are compatible with release $version"
