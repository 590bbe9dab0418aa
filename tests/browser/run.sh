#!/bin/sh
# Usage: run.sh [GO TEST FLAG...]
#
# Tests the web console with the browser in $CHROME, or with Chromium or Chrome from PATH.
# If none is found, it tries to install Debian's chromium package.
set -eu
cd "$(dirname "$0")"
GO=${GO:-go}

find_browser() {
	for name in ${CHROME:+"$CHROME"} chromium chromium-browser google-chrome; do
		command -v "$name" && return
	done
	return 1
}

if ! find_browser >/dev/null; then
	reason="there is no Chromium on PATH or in CHROME"
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		echo "SKIPPED: the web console is NOT tested in a browser: $reason"
		exit 0
	fi
	echo "$reason: installing the package"
	if ! { apt-get update && apt-get install --yes --no-install-recommends chromium; } >&2; then
		echo "SKIPPED: the web console is NOT tested in a browser: $reason, and apt-get cannot install it"
		exit 0
	fi
fi
command -v npm >/dev/null || echo "SKIPPED: the example pages and offline documents are NOT tested, because npm is missing"
exec "$GO" test -count 1 -timeout 30m . -chromium "$(find_browser)" "$@"
