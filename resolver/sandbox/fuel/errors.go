package fuel

import (
	"fmt"
	"strings"
)

// Code identifies why a module was rejected. The values are stable.
type Code string

// Codes of a refused module.
const (
	CodeMalformed   Code = "malformed"   // not a WebAssembly binary module, or not a valid one
	CodeTooLarge    Code = "too_large"   // more bytes than Options.ModuleBytes
	CodeTooComplex  Code = "too_complex" // would cost too much to compile
	CodeUnsupported Code = "unsupported" // threads, several memories, imports other than functions, or the like
	CodeReserved    Code = "reserved"    // uses a name that belongs to the host
	CodeMemory      Code = "memory"      // starts with more memory than Options.MemoryPages
)

// Error describes why a module was rejected, and the location of the problem.
type Error struct {
	Code     Code
	Section  string // name of the section, or ""
	Function int    // index of the function being read, or -1
	Name     string // name of that function, if known
	Offset   int    // in bytes from the beginning of the module
	Message  string

	isGo bool // the module was built by Go's own compiler
}

// Error returns the code, message and location.
func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", e.Code, e.Message)
	if e.Code == CodeTooComplex && e.Section == sectionName(sectionCode) {
		b.WriteString(": " + e.codeAdvice())
	}
	b.WriteString(" (")
	if e.Section != "" {
		fmt.Fprintf(&b, "%s section, ", e.Section)
	}
	if e.Function >= 0 {
		fmt.Fprintf(&b, "function %d", e.Function)
		if e.Name != "" {
			fmt.Fprintf(&b, " %q", e.Name)
		}
		b.WriteString(", ")
	}
	fmt.Fprintf(&b, "byte %d)", e.Offset)
	return b.String()
}

// codeAdvice says how to simplify code that would cost too much to compile.
func (e *Error) codeAdvice() string {
	const forGoFunction = "divide the function, or do without the package that has it"
	isWholeModule := e.Function < 0
	switch {
	case e.isGo && isWholeModule:
		return "import fewer or smaller packages"
	case e.isGo && e.Name == "":
		return forGoFunction + "; build without -ldflags=-s to see its name"
	case e.isGo:
		return forGoFunction
	case isWholeModule:
		return "build with optimisation (-O2, opt-level=2), or link fewer libraries"
	}
	return "build with optimisation (-O2, opt-level=2), or divide the function"
}
