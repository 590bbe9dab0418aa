package rulepath

import (
	"errors"
	"slices"
	"strings"
	"unicode"
)

// Field is a path after the word "by" in a rule, as in "latest by version, lowest nonce".
type Field struct {
	Path Path
	// Lowest means that the lower value counts as the later one.
	Lowest bool
}

// Fields lists the fields of a rule in order of precedence.
type Fields []Field

// ParseFields parses paths that are separated by commas. Each may follow "lowest" or "highest".
func ParseFields(text string) (Fields, error) {
	var fields Fields
	for _, part := range splitFields(text) {
		var f Field
		part = strings.TrimSpace(part)
		if i := strings.IndexFunc(part, unicode.IsSpace); i >= 0 {
			if word := lower(part[:i]); word == "lowest" || word == "highest" {
				f.Lowest, part = word == "lowest", strings.TrimSpace(part[i:])
			}
		}
		var err error
		switch f.Path, err = Parse(part); {
		case err != nil:
			return nil, err
		case len(f.Path) == 0 || slices.ContainsFunc(f.Path, func(n Name) bool { return n.Match == Wildcard }):
			return nil, errors.New("it must name one field")
		case !slices.ContainsFunc(f.Path, func(n Name) bool { return n.Match == Exact }) && hasOtherSyntax(part):
			return nil, errors.New(`separate fields with commas, and put "lowest" before a field whose lower value wins`)
		}
		fields = append(fields, f)
	}
	return fields, nil
}

// hasOtherSyntax reports whether a field is written as in other languages: "-a", "a+b" or "a desc". The signs and
// words would be taken for parts of a name, and never match.
func hasOtherSyntax(field string) bool {
	if strings.HasPrefix(field, "-") || strings.Count(field, "+") > strings.Count(field, `\+`) {
		return true
	}
	const spaces = " \t\n\f\r"
	i := strings.LastIndexAny(field, spaces)
	isOrder := func(word string) bool { return strings.EqualFold(field[i+1:], word) }
	return i > 0 && field[i-1] != '\\' && slices.ContainsFunc([]string{"asc", "ascending", "desc", "descending"}, isOrder)
}

// splitFields splits text at the commas that are neither escaped nor in a quoted name.
func splitFields(text string) (parts []string) {
	from, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++
		case quoted:
			quoted = text[i] != '"'
		case strings.HasPrefix(text[i:], `["`):
			quoted = true
			i++
		case text[i] == ',':
			parts, from = append(parts, text[from:i]), i+1
		}
	}
	return append(parts, text[from:])
}

// String returns the canonical spelling of fields.
func (fields Fields) String() string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		names := make([]string, len(f.Path))
		for k, n := range f.Path {
			names[k] = n.String()
			if n.Match == IgnoreCase {
				names[k] = escapeInField(names[k])
			}
		}
		parts[i] = strings.Join(names, ".")
		if f.Lowest {
			parts[i] = "lowest " + parts[i]
		}
	}
	return strings.Join(parts, ", ")
}

// escapeInField escapes the characters of a name that have a meaning in a list of fields.
func escapeInField(name string) string {
	var b strings.Builder
	for i, c := range name {
		if (i == 0 && c == '-') || c == ',' || c == '+' || unicode.IsSpace(c) {
			b.WriteByte('\\')
		}
		b.WriteRune(c)
	}
	return b.String()
}
