package resolvers

import (
	"regexp"

	"dynamo/resolver"
)

const unusedValidateWarning = `the script exports validate, but the store does not call it; if it tests a value, add the line "merge3.validate = validate"`

// ModuleWarnings lists the likely mistakes in a resolver that show without a merge.
func ModuleWarnings(m *resolver.Module) []string {
	warnings := m.Info().Warnings
	if m.IsMerge3() && !m.Validates() && exportsValidate(m.Config()) {
		warnings = append(warnings, unusedValidateWarning)
	}
	return append(warnings, localeWarnings(m.Config())...)
}

// exportsValidate reports whether a script exports the name validate. Searching the text is enough for a warning.
func exportsValidate(script []byte) bool {
	const (
		declaration = `\bexport\s+(async\s+)?(function|const|let|var)\s+validate\b`
		list        = `\bexport\s*\{[^}]*\bvalidate\s*[,}]`
	)
	return regexp.MustCompile(declaration + "|" + list).Match(script)
}
