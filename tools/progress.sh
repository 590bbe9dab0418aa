#!/bin/sh
# Usage: progress.sh -c COMMAND
#
# The shell of the Makefile. It runs COMMAND as sh does, and meanwhile prints a line to standard error
# every 15 s, so that a long build or test does not look stuck. A command that begins with "exec" gets no
# such lines; servers are started that way.
case $2 in exec\ *) exec /bin/sh "$@" ;; esac

# report ends within a second after this process, which the command takes over.
report() {
	elapsed=0
	while sleep 1 && kill -0 $$ 2>/dev/null; do
		elapsed=$((elapsed + 1))
		[ $((elapsed % ${PROGRESS_SECONDS:-15})) != 0 ] ||
			echo "make${PROGRESS_TARGET:+ $PROGRESS_TARGET}: still running after $elapsed s" >&2
	done
}
(report &) >/dev/null

# is_one_program COMMAND fails for a list, a pipeline, an assignment and a built-in command.
is_one_program() {
	newline='
'
	case $1 in *[\;\&\|]* | *"$newline"*) return 1 ;; esac
	case $(command -v "${1%% *}") in */*) return 0 ;; esac
	return 1
}

# When make is terminated, it signals only this process. So a program must replace it, as with make's default shell.
if is_one_program "$2"; then
	exec /bin/sh -c "exec $2"
fi
exec /bin/sh "$@"
