#!/bin/sh
# Usage: progress.sh -c COMMAND
#
# The shell of the Makefile. It runs COMMAND as sh does, and meanwhile prints a line to standard error
# every 15 s, so that a long build or test does not look stuck. A command that begins with "exec" gets no
# such lines; servers are started that way.
case $2 in exec\ *) exec /bin/sh "$@" ;; esac

interval=${PROGRESS_SECONDS:-15}
(
	# A shell runs a trap at once only during "wait". The streams are closed, so that a sleep that is left
	# over does not keep a pipe open.
	trap 'kill $! 2>/dev/null; exit' TERM
	elapsed=0
	while :; do
		sleep "$interval" >/dev/null 2>&1 &
		wait $!
		kill -0 $$ 2>/dev/null || exit # the shell was killed
		elapsed=$((elapsed + interval))
		echo "make${PROGRESS_TARGET:+ $PROGRESS_TARGET}: still running after $elapsed s" >&2
	done
) >/dev/null &
reporter=$!
trap 'kill $reporter 2>/dev/null' EXIT
trap 'exit 130' INT
/bin/sh "$@"
