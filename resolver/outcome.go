package resolver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dynamo/resolver/sandbox/frame"
)

// Code identifies why a module was rejected or a merge failed. The values are stable, because
// metrics, conflict lists and quarantine use them.
type Code string

// Codes of a refused module.
const (
	CodeMalformed     Code = "malformed"      // not a WebAssembly binary module
	CodeTooLarge      Code = "too_large"      // more bytes than Limits.ModuleBytes
	CodeTooComplex    Code = "too_complex"    // would cost too much to compile
	CodeUnsupported   Code = "unsupported"    // threads, several memories, or the like
	CodeReserved      Code = "reserved"       // exports a name that belongs to the host
	CodeMissingExport Code = "missing_export" // an export of the ABI is absent or of another type
	CodeUnknownImport Code = "unknown_import" // an import that the host does not provide
	CodeCompile       Code = "compile"        // refused by the compiler, or not compiled within limits
	CodeConfig        Code = "config"         // the module refused its configuration
	CodeUnavailable   Code = "unavailable"    // the host lacks resources; the module is not at fault
)

// Codes of a failed merge. CodeMemory is also used when a module is rejected at load time.
const (
	CodeTrap          Code = "trap"           // unreachable, out of bounds, division by zero, ...
	CodeStack         Code = "stack"          // calls went deeper than Limits.CallDepth
	CodeFuel          Code = "fuel"           // exceeded Limits.FuelOf
	CodeExit          Code = "exit"           // the module exited
	CodeTimeout       Code = "timeout"        // ran longer than Limits.Timeout
	CodeCanceled      Code = "canceled"       // the caller's context is done
	CodeMemory        Code = "memory"         // needs more than Limits.MemoryBytes
	CodeOversize      Code = "oversize"       // the result is larger than allowed
	CodeInvalidOutput Code = "invalid_output" // invalid address or malformed frame
	CodeGuestError    Code = "guest_error"    // the module answered StatusError
	CodeKeep          Code = "keep"           // the module answered StatusKeep
	CodeClosed        Code = "closed"         // the module or the runtime was closed
	CodeInternal      Code = "internal"       // a bug in the host
)

// Error reports a rejected module or a merge without a result.
type Error struct {
	Code    Code
	Message string
	Err     error // the cause, or nil
}

// Error returns the code, the message and the cause.
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return "resolver: " + string(e.Code) + ": " + e.Message
	case e.Message == "":
		return "resolver: " + string(e.Code) + ": " + e.Err.Error()
	default:
		return "resolver: " + string(e.Code) + ": " + e.Message + ": " + e.Err.Error()
	}
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// CodeOf returns the Code of the *Error in err's chain, or "" when there is none.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

func failf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Outcome is the resource usage and the output of a successful or failed merge.
type Outcome struct {
	Duration time.Duration // excludes the wait for a slot; 0 without Options.Now
	// Fuel is the fuel used, or the limit if it ran out. It excludes module initialization and is
	// the same on all machines.
	Fuel uint64
	// MemoryBytes is the size of the linear memory at the end.
	MemoryBytes uint64
	// Output is the first 4 KiB that the module has printed, made valid UTF-8 and without final newlines.
	Output string
}

// interruptError returns the error for an invocation that timed out or was canceled.
func interruptError(t *invocation, what string) *Error {
	if t.timedOut {
		return failf(CodeTimeout, "%s: time limit of %v exceeded; %s", what, t.limit, timeoutAdvice)
	}
	return &Error{Code: CodeCanceled, Message: what, Err: context.Cause(t.caller)}
}

// guestText truncates text from a module and makes it valid UTF-8.
func guestText(b []byte) string {
	return strings.ToValidUTF8(string(b[:min(len(b), frame.MaxMessageBytes)]), "\ufffd")
}
