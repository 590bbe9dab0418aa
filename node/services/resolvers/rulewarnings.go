package resolvers

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"

	"dynamo/node/base/excerpt"
	"dynamo/node/model/rulepath"
)

// maxListedFields limits the field names that one warning suggests.
const maxListedFields = 8

// RuleWarnings compares merge rules, as config.Rules returns them, with example values. It reports
// paths that match no field and rules that do not fit their field. These are not errors, because
// the examples may lack an optional field or have an older shape.
func RuleWarnings(rules []byte, values [][]byte) []string {
	warnings, _ := checkRules(rules, values)
	return warnings
}

// checkRules returns the result of RuleWarnings, and the paths that match a field of some value.
func checkRules(rules []byte, values [][]byte) (warnings, matched []string) {
	var byPath map[string]string
	if json.Unmarshal(rules, &byPath) != nil {
		return nil, nil // a single rule for the whole value
	}
	var findings []*ruleFindings
	var lists []rulepath.Path
	for _, text := range slices.Sorted(maps.Keys(byPath)) {
		path, err := rulepath.Parse(text)
		if err != nil {
			continue
		}
		findings = append(findings, &ruleFindings{text: text, rule: byPath[text], path: path})
		if strings.HasPrefix(byPath[text], "list") {
			lists = append(lists, path)
		}
	}
	// One value is decoded at a time, because its tree can be seventy times as large.
	for _, b := range values {
		var doc any
		if json.Unmarshal(bytes.TrimPrefix(b, []byte("\ufeff")), &doc) != nil {
			continue
		}
		index := fieldIndex{}
		for _, f := range findings {
			f.add(doc, lists, index)
		}
	}
	for _, f := range findings {
		if f.isMatched {
			matched = append(matched, f.text)
		}
		if problem := f.problem(); problem != "" {
			warnings = append(warnings, excerpt.Sprintf("rule %q: %s", f.text+": "+f.rule, problem))
		}
	}
	return warnings, matched
}

// ruleFindings collects how one rule fits the example values.
type ruleFindings struct {
	text, rule string
	path       rulepath.Path
	// isMatched means that some value has the field. mismatch then says why the rule cannot merge it, if so.
	isMatched bool
	mismatch  string
	// furthest is where the path ends in the values that have the most of it.
	furthest deadEnd
}

// deadEnd describes the values that lack the name at some depth of a path.
type deadEnd struct {
	depth int
	// others has the first names that they have instead.
	others              []string
	hasArray, hasScalar bool
}

func (f *ruleFindings) add(doc any, lists []rulepath.Path, index fieldIndex) {
	fields, end := selectFields(doc, f.path, lists, index)
	switch {
	case len(fields) > 0:
		f.isMatched = true
		// The fields that a final * selects may have more specific rules.
		if f.mismatch == "" && (len(f.path) == 0 || f.path[len(f.path)-1].Match != rulepath.Wildcard) {
			f.mismatch = typeMismatch(f.rule, fields)
		}
	case end.depth > f.furthest.depth:
		f.furthest = end
	case end.depth == f.furthest.depth:
		f.furthest.hasArray = f.furthest.hasArray || end.hasArray
		f.furthest.hasScalar = f.furthest.hasScalar || end.hasScalar
		for _, name := range end.others {
			f.furthest.addOther(name)
		}
	}
}

// problem returns why the rule does not fit or its path looks mistyped, or "".
func (f *ruleFindings) problem() string {
	switch end := f.furthest; {
	case f.isMatched:
		return f.mismatch
	case len(end.others) > 0:
		return fmt.Sprintf("no sample or sampled stored value has the field %s; found %.40q", f.path[:end.depth+1], end.others)
	case end.hasArray:
		return fmt.Sprintf(`%s is an array; add the rule "%[1]s: list by FIELD"`, f.path[:end.depth])
	case end.hasScalar:
		return fmt.Sprintf("%s is not an object", f.path[:end.depth])
	}
	return ""
}

// addOther keeps the first maxListedFields names in sorted order.
func (e *deadEnd) addOther(name string) {
	if i, isKnown := slices.BinarySearch(e.others, name); !isKnown && i < maxListedFields {
		e.others = slices.Insert(e.others[:min(len(e.others), maxListedFields-1)], i, name)
	}
}

// selectFields returns the values at path in doc or, if there are none, where the path ends. lists are
// the paths that have the rule list.
func selectFields(doc any, path rulepath.Path, lists []rulepath.Path, index fieldIndex) ([]any, deadEnd) {
	values := []any{doc}
	for depth, name := range path {
		isList := slices.ContainsFunc(values, isArray) && slices.ContainsFunc(lists, func(list rulepath.Path) bool {
			return slices.EqualFunc(list, path[:depth], func(a, b rulepath.Name) bool {
				return b.Match == rulepath.Wildcard || a.Matches(b.Text)
			})
		})
		var selected []any
		end := deadEnd{depth: depth}
		for _, v := range values {
			switch v := v.(type) {
			case nil:
			case map[string]any:
				for field := range index.candidates(v, name) {
					if name.Matches(field) {
						selected = append(selected, v[field])
					} else if len(selected) == 0 {
						end.addOther(field)
					}
				}
			case []any:
				if isList {
					selected = append(selected, v...)
				} else {
					end.hasArray = true
				}
			default:
				end.hasScalar = true
			}
		}
		if len(selected) == 0 {
			return nil, end
		}
		values = selected
	}
	return values, deadEnd{}
}

// fieldIndex has the names in the wide objects of one document, by the address of the object. Without it, each
// rule would be compared with each field. A nil index is valid, for objects that are searched only once.
type fieldIndex map[uintptr]fieldNames

type fieldNames struct {
	byLowerCase map[string][]string
	first       []string // in sorted order
}

// candidates returns the fields of an object among which are all that match a name or, if there are none, all that a
// warning lists instead.
func (x fieldIndex) candidates(object map[string]any, name rulepath.Name) iter.Seq[string] {
	if x == nil || name.Match == rulepath.Wildcard || len(object) <= 4*maxListedFields {
		return maps.Keys(object)
	}
	address := reflect.ValueOf(object).Pointer()
	names, ok := x[address]
	if !ok {
		sorted := slices.Sorted(maps.Keys(object))
		names = fieldNames{byLowerCase: make(map[string][]string, len(sorted)), first: slices.Clone(sorted[:maxListedFields])}
		for _, field := range sorted {
			lower := strings.ToLower(field)
			names.byLowerCase[lower] = append(names.byLowerCase[lower], field)
		}
		x[address] = names
	}
	if similar := names.byLowerCase[strings.ToLower(name.Text)]; slices.ContainsFunc(similar, name.Matches) {
		return slices.Values(similar)
	}
	return slices.Values(names.first)
}

// typeMismatch explains why a rule cannot merge some of the values, or returns "".
func typeMismatch(rule string, values []any) string {
	rule, by, _ := strings.Cut(rule, " by ")
	var entries []any
	for _, v := range values {
		_, isObject := v.(map[string]any)
		_, isNumber := v.(float64)
		_, isString := v.(string)
		array, isArray := v.([]any)
		entries = append(entries, array...)
		switch {
		case v == nil, isObject && rule != "list": // the fields of an object inherit its rule
		case rule == "sum" && !isNumber:
			return "the field is not always a number"
		case rule == "text" && !isString && (!isArray || slices.ContainsFunc(array, isNotString)):
			return "the field is not always a string or an array of strings"
		case (rule == "set" || rule == "list") && !isArray:
			return "the field is not always an array"
		case (rule == "max" || rule == "min") && isArray:
			return "the field is an array, which has no order"
		}
	}
	if rule == "list" {
		values, by = entries, cmp.Or(by, "id")
	}
	fields, err := rulepath.ParseFields(by)
	if err != nil {
		return "" // the rule names no field
	}
	for _, v := range values {
		for _, f := range fields {
			if found, _ := selectFields(v, f.Path, nil, nil); v != nil && len(found) == 0 {
				return fmt.Sprintf("expected objects with the field %s; name another field with \"%s by FIELD\"", f.Path, rule)
			}
		}
	}
	return ""
}

func isArray(v any) bool {
	_, ok := v.([]any)
	return ok
}

func isNotString(v any) bool {
	_, ok := v.(string)
	return !ok
}
