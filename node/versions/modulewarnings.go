package versions

import (
	"fmt"
	"regexp"

	"dynamo/node/cluster"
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

// keyspaceWarnings lists the options of a keyspace that make a part of a resolver useless.
func keyspaceWarnings(ks cluster.Keyspace, m *resolver.Module) []string {
	if !m.Validates() || ks.Strict {
		return nil
	}
	return []string{fmt.Sprintf(
		`keyspace %[1]s is not strict, so it stores values that validate refuses: run "dynamo keyspace update %[1]s --strict", `+
			`and set "strict: true" if a cluster file lists the keyspace`, ks.Name)}
}

// exportsValidate reports whether a script exports the name validate. Searching the text is enough for a warning.
func exportsValidate(script []byte) bool {
	const (
		declaration = `\bexport\s+(async\s+)?(function|const|let|var)\s+validate\b`
		list        = `\bexport\s*\{[^}]*\bvalidate\s*[,}]`
	)
	return regexp.MustCompile(declaration + "|" + list).Match(script)
}
