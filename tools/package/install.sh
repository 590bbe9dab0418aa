#!/bin/sh
# Usage: install.sh ROOT BINARY, or install.sh --remove ROOT
#
# Installs or removes the binary, manual pages and completion scripts. ROOT is $DESTDIR$PREFIX.
# The binary generates the pages and scripts, so it must be able to run on this machine.
set -eu

# Manual pages carry the commit date, so that they are reproducible.
manual() {
	seconds=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
	day=$(date -u -d "@$seconds" +%Y-%m-%d 2>/dev/null || date -u -r "$seconds" +%Y-%m-%d)
	"$1" internal-manual --date "$day" "$2"
}

if [ "$1" = --remove ]; then
	root=$2
	if [ -x "$root/bin/dynamo" ]; then # generate the pages to get their names
		pages=$(mktemp -d)
		manual "$root/bin/dynamo" "$pages"
		for page in "$pages"/*; do
			rm -f "$root/share/man/man1/${page##*/}"
		done
		rm -rf "$pages"
	fi
	rm -f "$root/bin/dynamo" "$root/share/bash-completion/completions/dynamo" \
		"$root/share/zsh/site-functions/_dynamo" "$root/share/fish/vendor_completions.d/dynamo.fish"
	exit
fi

root=$1
binary=$2
mkdir -p "$root/bin" "$root/share/bash-completion/completions" "$root/share/zsh/site-functions" "$root/share/fish/vendor_completions.d"
manual "$binary" "$root/share/man/man1"
"$binary" completion bash >"$root/share/bash-completion/completions/dynamo"
"$binary" completion zsh >"$root/share/zsh/site-functions/_dynamo"
"$binary" completion fish >"$root/share/fish/vendor_completions.d/dynamo.fish"
cp "$binary" "$root/bin/dynamo.new" # a running binary cannot be overwritten in place
chmod 755 "$root/bin/dynamo.new"
mv "$root/bin/dynamo.new" "$root/bin/dynamo"
