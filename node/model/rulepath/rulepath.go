// Package rulepath parses and formats the field paths of merge rules, such as lines.*.qty. The
// resolver module reads the same syntax in plugins/lib/scope.h.
package rulepath

import (
	"errors"
	"fmt"
	"strings"
)

// Root is the path of the whole value.
const Root = "$"

// MaxDepth is the most names that a path may have. It is the deepest nesting that the resolver accepts in a value.
const MaxDepth = 64

// ErrTooDeep is the error for a path of more than MaxDepth names.
var ErrTooDeep = fmt.Errorf("the path has more than %d names", MaxDepth)

// Match says how a name is compared with field names.
type Match int

// The kinds of names: name, ["Name"] and *.
const (
	IgnoreCase Match = iota
	Exact
	Wildcard
)

// Name is one step of a path. With IgnoreCase, the ASCII letters of Text are in lower case.
type Name struct {
	Text  string
	Match Match
}

// Matches reports whether n selects a field.
func (n Name) Matches(field string) bool {
	if n.Match == Wildcard || n.Text == field {
		return true
	}
	return n.Match == IgnoreCase && len(n.Text) == len(field) && n.Text == lower(field)
}

// String returns the canonical spelling of n.
func (n Name) String() string {
	if n.Match == Wildcard {
		return "*"
	}
	var b strings.Builder
	for i, c := range n.Text {
		special := c == '"'
		if n.Match == IgnoreCase {
			leadingSlash := i == 0 && c == '/'
			special = strings.ContainsRune(".*[]", c) || n.Text == Root || leadingSlash
		}
		if special || c == '\\' {
			b.WriteByte('\\')
		}
		b.WriteRune(c)
	}
	if n.Match == Exact {
		return `["` + b.String() + `"]`
	}
	return b.String()
}

// Path names a field from the outside in. It is empty for the whole value.
type Path []Name

// String returns the canonical spelling of p.
func (p Path) String() string {
	if len(p) == 0 {
		return Root
	}
	names := make([]string, len(p))
	for i, n := range p {
		names[i] = n.String()
	}
	return strings.Join(names, ".")
}

// Parse parses a path. It rejects the syntax of JSONPath, JSON Pointer and shell patterns, which
// would otherwise be taken for field names and never match.
func Parse(text string) (Path, error) {
	switch {
	case text == Root:
		return nil, nil
	case strings.HasPrefix(text, "$."), strings.HasPrefix(text, "$["), strings.HasPrefix(text, "/"):
		return nil, errors.New("it must start with a field name, as in items.*.qty")
	}
	var path Path
	for {
		if len(path) == MaxDepth {
			return nil, ErrTooDeep
		}
		parse := parsePlain
		if strings.HasPrefix(text, `["`) {
			parse = parseQuoted
		}
		name, rest, err := parse(text)
		if err != nil {
			return nil, err
		}
		path = append(path, name)
		if rest == "" {
			return path, nil
		}
		if text = strings.TrimPrefix(rest, "."); text == rest && !strings.HasPrefix(rest, `["`) {
			return nil, errors.New("use dots between names, and * for all fields or list entries, as in items.*.qty")
		}
	}
}

func parsePlain(text string) (_ Name, rest string, _ error) {
	if rest, ok := strings.CutPrefix(text, "*"); ok {
		return Name{Match: Wildcard}, rest, nil
	}
	name, rest := unescapeUntil(text, ".*[]")
	switch {
	case name == "":
		return Name{}, "", errors.New("it has an empty name")
	case strings.TrimSpace(name) != name:
		return Name{}, "", errors.New("a name starts or ends with a space")
	}
	return Name{Text: lower(name)}, rest, nil
}

func parseQuoted(text string) (_ Name, rest string, _ error) {
	name, rest := unescapeUntil(text[2:], `"`)
	rest, ok := strings.CutPrefix(rest, `"]`)
	if !ok {
		return Name{}, "", errors.New(`a quoted name must end with "]`)
	}
	return Name{name, Exact}, rest, nil
}

// unescapeUntil splits text before the first unescaped byte of stop.
func unescapeUntil(text, stop string) (unescaped, rest string) {
	var b strings.Builder
	for text != "" && strings.IndexByte(stop, text[0]) < 0 {
		if text[0] == '\\' && len(text) > 1 {
			text = text[1:]
		}
		b.WriteByte(text[0])
		text = text[1:]
	}
	return b.String(), text
}

func lower(s string) string {
	return strings.Map(func(c rune) rune {
		if 'A' <= c && c <= 'Z' {
			return c + 'a' - 'A'
		}
		return c
	}, s)
}
