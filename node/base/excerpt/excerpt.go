// Package excerpt bounds the part of a user's input that a message repeats. It cuts the input before it is
// formatted, because quoting can make a text four times as large.
package excerpt

import "fmt"

const (
	// quotedRunes is enough to recognize a name or a value.
	quotedRunes = 80
	// plainRunes leaves room for the message of another error, and for lists of valid choices.
	plainRunes = 1000
)

// Of returns the start of a text for a message to quote. It ends with "..." if the text goes on.
func Of[T string | []byte](text T) string { return cut(text, quotedRunes) }

func cut[T string | []byte](text T, maxRunes int) string {
	const maxRuneBytes = 4
	start := string(text[:min(len(text), maxRuneBytes*(maxRunes+1))])
	runes := 0
	for i := range start {
		if runes == maxRunes {
			return start[:i] + "..."
		}
		runes++
	}
	return start
}

// Sprintf is like fmt.Sprintf, but cuts each argument that is a string, a byte slice or an error. With the verb %q,
// it cuts as Of does.
func Sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the formats of the callers
	}
	bounded := make([]any, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			bounded[i] = argument[string]{arg}
		case []byte:
			bounded[i] = argument[[]byte]{arg}
		case error:
			bounded[i] = argument[string]{arg.Error()}
		default:
			bounded[i] = arg
		}
	}
	return fmt.Sprintf(format, bounded...)
}

type argument[T string | []byte] struct{ text T }

// Format implements fmt.Formatter.
func (a argument[T]) Format(f fmt.State, verb rune) {
	maxRunes := plainRunes
	if verb == 'q' {
		maxRunes = quotedRunes
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), cut(a.text, maxRunes))
}
