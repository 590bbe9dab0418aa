package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"dynamo/node/schema"
)

// decoder converts YAML nodes to values and collects errors.
type decoder struct {
	report
	dir    string // absolute; relative paths of the file start here
	lookup func(string) (string, bool)
}

// fail reports an error at a node.
func (d *decoder) fail(n *yaml.Node, key, suggestion, format string, args ...any) {
	d.add(&Error{Line: n.Line, Column: n.Column, Key: key, Message: fmt.Sprintf(format, args...), Suggestion: suggestion})
}

// fields holds the values of a mapping by key.
type fields struct {
	d      *decoder
	node   *yaml.Node
	path   string
	value  map[string]*yaml.Node
	broken map[string]bool // keys that already have an error; suppresses follow-up errors
}

// mapping reads a mapping whose keys must all be in known. If n is not a mapping, it reports an
// error and returns no fields.
func (d *decoder) mapping(n *yaml.Node, path string, known, required []string) *fields {
	f := &fields{d: d, node: n, path: path, value: map[string]*yaml.Node{}, broken: map[string]bool{}}
	if n.Kind != yaml.MappingNode {
		d.fail(n, path, "", "expected a mapping of keys to values, got %s", describe(n))
		for _, key := range known {
			f.broken[key] = true
		}
		return f
	}
	meant := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		switch first, exists := f.value[name.Value]; {
		case name.Kind != yaml.ScalarNode:
			d.fail(name, path, "", "expected a key, got %s", describe(name))
		case exists:
			d.fail(name, f.key(name.Value), "", "duplicate key %q, first given at line %d", name.Value, first.Line)
		case slices.Contains(known, name.Value):
			f.value[name.Value] = value
		default:
			if len(d.errs) == maxErrors {
				d.count++ // suggestions for a huge number of keys would take seconds
				continue
			}
			suggestion, probable := suggest(name.Value, known)
			d.fail(name, path, suggestion, "unknown key %s", quote(name.Value))
			meant[probable] = true
		}
	}
	for _, key := range required {
		if f.value[key] == nil && !meant[key] { // do not also report a misspelled key as missing
			d.fail(n, path, "", "missing required key %q", key)
			f.broken[key] = true
		}
	}
	for key := range meant {
		if f.value[key] == nil {
			f.broken[key] = true
		}
	}
	return f
}

// list returns the items of a list, or nil if the key is absent or not a list.
func (f *fields) list(key string) []*yaml.Node {
	n := f.value[key]
	if n == nil {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		suggestion := ""
		if n.Tag == "!!null" {
			suggestion = "remove the key, or write [] for none"
		}
		f.fail(key, suggestion, "expected a list, got %s", describe(n))
		return nil
	}
	return n.Content
}

// item returns the path of a list item.
func (f *fields) item(key string, i int) string { return fmt.Sprintf("%s[%d]", f.key(key), i) }

// key returns the full path of a key of f.
func (f *fields) key(name string) string {
	if f.path == "" {
		return shorten(name)
	}
	return f.path + "." + shorten(name)
}

// fail reports an error at the value of a key, or at the mapping if the key is absent.
func (f *fields) fail(key, suggestion, format string, args ...any) {
	n := f.value[key]
	if n == nil {
		n = f.node
	}
	f.broken[key] = true
	f.d.fail(n, f.key(key), suggestion, format, args...)
}

// raw returns the quoted value of a key, without expanding variables.
func (f *fields) raw(key string) string { return quote(f.value[key].Value) }

// scalar returns the text of a value, or false if it is absent or invalid. The value must have the
// given YAML tag, such as "!!str", unless it contains a variable.
func (f *fields) scalar(key, tag, expected string) (string, bool) {
	n := f.value[key]
	if n == nil {
		return "", false
	}
	if n.Kind != yaml.ScalarNode {
		f.fail(key, "", "expected %s, got %s", expected, describe(n))
		return "", false
	}
	text, isExpanded, ok := f.expand(key, n)
	if !ok {
		return "", false
	}
	if n.Tag != tag && !isExpanded {
		suggestion := ""
		switch {
		case n.Tag == "!!null":
			suggestion = "give it a value or remove the key"
		case tag == "!!str":
			suggestion = "put it in quotes"
		case n.Tag == "!!str" && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
			suggestion = "remove the quotes"
		}
		f.fail(key, suggestion, "expected %s, got %s", expected, describe(n))
		return "", false
	}
	return text, true
}

// expand replaces ${NAME} with the variable's value and $$ with $. It is not recursive.
func (f *fields) expand(key string, n *yaml.Node) (text string, isExpanded, ok bool) {
	const literal = `write $$ for a literal "$"`
	rest := n.Value
	var b strings.Builder
	for {
		before, after, found := strings.Cut(rest, "$")
		b.WriteString(before)
		if !found {
			return b.String(), isExpanded, true
		}
		if strings.HasPrefix(after, "$") {
			b.WriteByte('$')
			rest = after[1:]
			continue
		}
		name, tail, closed := strings.Cut(strings.TrimPrefix(after, "{"), "}")
		switch {
		case !strings.HasPrefix(after, "{"):
			f.fail(key, "write ${NAME} for a variable, $$ for a literal \"$\"", `a single "$"`)
			return "", false, false
		case !closed:
			f.fail(key, literal, `"${" without "}"`)
			return "", false, false
		case !isVariable(name):
			f.fail(key, literal, "%s is not the name of an environment variable", quote(name))
			return "", false, false
		}
		value, isSet := f.d.lookup(name)
		switch {
		case !isSet:
			f.fail(key, "set it, or "+literal, "environment variable %s is not set", shorten(name))
			return "", false, false
		case !utf8.ValidString(value):
			f.fail(key, "", "the value of environment variable %s is not UTF-8", shorten(name))
			return "", false, false
		}
		b.WriteString(value)
		isExpanded, rest = true, tail
	}
}

// isVariable reports whether s may name an environment variable (POSIX, with lower case).
func isVariable(s string) bool {
	return isWord(s, 255, func(c byte) bool { return isAlphanumeric(c) || c == '_' }) && (s[0] < '0' || s[0] > '9')
}

// shorten is quote without the quotation marks.
func shorten(s string) string {
	q := quote(s)
	return q[1 : len(q)-1]
}

// text returns a string value, or fallback if it is absent or invalid. check returns an error
// message, or "" for a valid value.
func (f *fields) text(key, fallback string, check func(string) (wrong string)) string {
	s, ok := f.scalar(key, "!!str", "a string")
	if !ok {
		return fallback
	}
	if wrong := check(s); wrong != "" {
		f.fail(key, "", "%s", wrong)
		return fallback
	}
	return s
}

// texts returns a list of strings that pass check.
func (f *fields) texts(key string, check func(string) (wrong string)) []string {
	var values []string
	for i, n := range f.list(key) {
		item := fmt.Sprintf("%s[%d]", key, i)
		f.value[item] = n
		values = append(values, f.text(item, "", check))
	}
	return values
}

// has reports whether a key is present, or already has an error such as a misspelling.
func (f *fields) has(key string) bool { return f.value[key] != nil || f.broken[key] }

// word returns a string that isAllowed accepts. rule describes the valid strings in errors.
func (f *fields) word(key, fallback, rule string, isAllowed func(string) bool) string {
	return f.text(key, fallback, func(s string) string {
		if isAllowed(s) {
			return ""
		}
		return f.raw(key) + " is not allowed here: expected " + rule
	})
}

// enum returns one of the known words, or "" after an error.
func (f *fields) enum(key, fallback string, known []string) string {
	s, ok := f.scalar(key, "!!str", list(known))
	switch {
	case f.broken[key]:
		return ""
	case !ok:
		return fallback
	case !slices.Contains(known, s):
		suggestion, _ := suggest(f.value[key].Value, known)
		f.fail(key, suggestion, "%s is not allowed here", f.raw(key))
		return ""
	}
	return s
}

func (f *fields) boolean(key string) bool {
	s, ok := f.scalar(key, "!!bool", "true or false")
	switch {
	case ok && strings.EqualFold(s, "true"):
		return true
	case ok && !strings.EqualFold(s, "false"):
		f.fail(key, "", "expected true or false, got %s", f.raw(key))
	}
	return false
}

func (f *fields) integer(key string, fallback int) int {
	s, ok := f.scalar(key, "!!int", "an integer")
	if !ok {
		return fallback
	}
	v, ok := parseInt(s)
	if !ok {
		f.fail(key, "", "expected an integer in plain decimal, got %s", f.raw(key))
		return fallback
	}
	return int(v)
}

// parseInt parses a decimal integer with an optional minus sign and underscores. It rejects other
// bases, and leading zeros, which some parsers treat as octal.
func parseInt(s string) (int64, bool) {
	digits := strings.TrimPrefix(s, "-")
	if digits == "" || digits[0] < '0' || digits[0] > '9' || (digits[0] == '0' && len(digits) > 1) {
		return 0, false
	}
	v, err := strconv.ParseInt(strings.ReplaceAll(s, "_", ""), 10, 64)
	return v, err == nil
}

// size returns a number of bytes.
func (f *fields) size(key string, fallback int64) int64 {
	tag := "!!str"
	if n := f.value[key]; n != nil && n.Tag == "!!int" {
		tag = n.Tag
	}
	s, ok := f.scalar(key, tag, "a size")
	if !ok {
		return fallback
	}
	v, ok := parseSize(s)
	if !ok {
		f.fail(key, "write 65536, 64KiB, 1MiB or 4GiB", "expected a size, got %s", f.raw(key))
		return fallback
	}
	return v
}

// duration returns a time span in nanoseconds.
func (f *fields) duration(key string, fallback int64) int64 {
	if n := f.value[key]; n != nil && n.Tag == "!!int" {
		f.fail(key, "write "+shorten(n.Value)+"s for seconds", "expected a duration with its unit, got an integer")
		return fallback
	}
	s, ok := f.scalar(key, "!!str", "a duration")
	if !ok {
		return fallback
	}
	v, err := schema.ParseDuration(s)
	if err != nil {
		f.fail(key, "write 500ms, 30s or 24h", "expected a duration, got %s", f.raw(key))
		return fallback
	}
	return int64(v)
}

// file returns a path, which may be relative.
func (f *fields) file(key string) string {
	return f.text(key, "", func(s string) string {
		switch {
		case s == "":
			return "the path is empty"
		case strings.ContainsRune(s, 0):
			return "the path contains a zero byte"
		case s == "~" || strings.HasPrefix(s, "~/"):
			return "~ is not expanded, write ${HOME}"
		}
		return ""
	})
}

// absolute resolves a non-empty path against the directory of the cluster file.
func (d *decoder) absolute(path string) string {
	switch {
	case path == "":
		return ""
	case filepath.IsAbs(path):
		return filepath.Clean(path)
	default:
		return filepath.Join(d.dir, path)
	}
}
