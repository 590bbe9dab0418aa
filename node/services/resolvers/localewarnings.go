package resolvers

import (
	"bytes"
	"regexp"
	"slices"
)

// localeWarnings names the methods to which a script passes a locale or a time zone. The engine warns of such a call
// when it runs, but the samples of an upload may never reach it. So this searches the text.
func localeWarnings(script []byte) (warnings []string) {
	call := regexp.MustCompile(`\.(localeCompare|toLocale(?:(?:Date|Time)?String|(?:Lower|Upper)Case))\s*(?:\?\.)?\(`)
	const maxCalls, maxArgumentBytes = 1000, 1000
	for _, match := range call.FindAllSubmatchIndex(script, maxCalls) {
		method := string(script[match[2]:match[3]])
		arguments := script[match[1]:min(match[1]+maxArgumentBytes, len(script))]
		if method == "localeCompare" {
			arguments = skipArgument(arguments)
		}
		arguments = bytes.TrimSpace(arguments)
		hasLocale := len(arguments) > 0 && arguments[0] != ')'
		warning := method + " ignores its locale and options, because scripts have no Intl"
		if hasLocale && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// skipArgument returns the text after the comma that ends a call's first argument, or nil if there is none.
func skipArgument(text []byte) []byte {
	depth := 0
	for i := 0; i < len(text) && depth >= 0; i++ {
		switch text[i] {
		case '(', '[', '{':
			depth++
		case ')', ']', '}':
			depth--
		case '"', '\'', '`':
			i += 1 + bytes.IndexByte(text[i+1:], text[i])
		case ',':
			if depth == 0 {
				return text[i+1:]
			}
		}
	}
	return nil
}
