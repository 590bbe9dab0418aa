package resolver

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tetratelabs/wazero/sys"

	"dynamo/resolver/sandbox/fuel"
)

// callError converts the error of a call into a module to an *Error.
func callError(t *invocation, what string, err error) *Error {
	if known, ok := errors.AsType[*Error](err); ok {
		return known
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	exit, exited := errors.AsType[*sys.ExitError](err)
	switch {
	case errors.Is(err, fuel.ErrExhausted):
		return &Error{Code: CodeFuel, Message: what + t.stackTrace(err), Err: fmt.Errorf("%w; %s", fuel.ErrExhausted, fuelAdvice)}
	case exited && t.Err() != nil:
		return interruptError(t, what)
	case exited:
		return failf(CodeExit, "%s: exit code %d%s%s", what, exit.ExitCode(), t.exitMessage(), t.warningSuffix())
	case strings.Contains(text, "(recovered by wazero)"):
		return failf(CodeInternal, "%s: %s", what, text)
	case strings.HasSuffix(text, "stack overflow"):
		return failf(CodeStack, "%s: stack overflow%s", what, t.stackTrace(err))
	}
	text = strings.TrimPrefix(text, "wasm error: ")
	return failf(CodeTrap, "%s: %s%s%s%s", what, guestText([]byte(text)), t.stackTrace(err), t.exitMessage(), t.warningSuffix())
}

// withWebAssemblyCause names the likely cause if a script fails to load, and has a library that runs WebAssembly. The
// engine cannot do that, because such a library often spends all fuel on unpacking its module, or hides the error.
func withWebAssemblyCause(e *Error, script []byte) *Error {
	usesWebAssembly := regexp.MustCompile(`\bWebAssembly\.(instantiate|compile|Module|Instance)`).Match
	if e.Code == CodeTimeout || strings.Contains(e.Message, "WebAssembly") || !usesWebAssembly(script) {
		return e
	}
	const cause = "some of its code uses WebAssembly, which scripts cannot run"
	if e.Code == CodeFuel {
		return &Error{Code: e.Code, Message: e.Message, Err: fmt.Errorf("%w; %s; more fuel helps only if that code is optional", fuel.ErrExhausted, cause)}
	}
	return &Error{Code: e.Code, Message: e.Message + "; " + cause, Err: e.Err}
}

// warningSuffix formats the module's load warnings for an error message.
func (t *invocation) warningSuffix() string {
	if len(t.warnings) == 0 {
		return ""
	}
	return "; " + strings.Join(t.warnings, "; ")
}

// maxFrames limits the number of functions in a stack trace.
const maxFrames = 8

// stackTrace formats the named functions on the stack of err, innermost first. The engine reports
// only indexes, because the name section is stripped before compilation.
func (t *invocation) stackTrace(err error) string {
	_, trace, _ := strings.Cut(err.Error(), "\nwasm stack trace:\n")
	var names []string
	for line := range strings.Lines(trace) {
		number, ok := strings.CutPrefix(strings.TrimSpace(line), ".$")
		if !ok {
			continue // a function of the host
		}
		digits, _, _ := strings.Cut(number, "(")
		index, err := strconv.Atoi(digits)
		if err != nil {
			continue
		}
		if name := t.names.Of(index); name != "" && (len(names) == 0 || names[len(names)-1] != name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	if len(names) > maxFrames {
		names = append(names[:maxFrames], "...")
	}
	if len(names) == 1 {
		return " in " + names[0]
	}
	return " in " + names[0] + ", called by " + strings.Join(names[1:], ", ")
}

// maxExitMessageBytes limits the module output quoted in an error.
const maxExitMessageBytes = 300

// exitMessage returns the module's panic message, or else the last line that it printed. The full
// output is logged.
func (t *invocation) exitMessage() string {
	text := strings.TrimSpace(guestText(t.world.Log()))
	if text == "" {
		return ""
	}
	lines := strings.Split(text, "\n")
	panicked := regexp.MustCompile(`(?i)^(panic|fatal error|abort(ed)?|assertion failed|terminating)\b|panicked at `)
	from := slices.IndexFunc(lines, panicked.MatchString)
	if from < 0 {
		from = len(lines) - 1
	}
	words := strings.TrimSpace(lines[from])
	if strings.HasSuffix(words, ":") && from+1 < len(lines) { // Rust has the message on a line of its own
		words += " " + strings.TrimSpace(lines[from+1])
	}
	if len(words) > maxExitMessageBytes {
		words = strings.ToValidUTF8(words[:maxExitMessageBytes], "") + "..."
	}
	return ": " + words
}
