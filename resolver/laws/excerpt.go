package laws

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// It takes a few calls to clear a suspect, and dozens to confirm a loss. They are quick on a value that has the
// suspect and little else.

const (
	// maxShapes is the most records with different fields that are kept of a large collection.
	maxShapes = 8
	// maxExcerptTextBytes is the length to which an excerpt cuts texts.
	maxExcerptTextBytes = 256
)

// withoutSimilarRecords returns v with only one of the records that have the same fields, and the record that d has changed.
func (v value) withoutSimilarRecords(d change) value {
	root, _ := parseLarge(v.bytes) // it has a change, so it is valid
	root.dropSimilarRecords(root.leadingTo([]change{d}))
	v.bytes = root.append(nil)
	return v
}

// excerpt is like withoutSimilarRecords for several changes. It also cuts the other long texts.
func (v value) excerpt(list []change) (value, error) {
	root, err := parseLarge(v.bytes)
	if err != nil {
		return value{}, err
	}
	isNeeded := root.leadingTo(list)
	root.dropSimilarRecords(isNeeded)
	for _, t := range root.nodes() {
		if t.kind != '"' || len(t.text) <= maxExcerptTextBytes || isNeeded[t] {
			continue
		}
		end := maxExcerptTextBytes
		for end > 0 && !utf8.RuneStart(t.text[end]) {
			end--
		}
		t.text = t.text[:end]
	}
	v.bytes = root.append(nil)
	return v, nil
}

// leadingTo returns the first scalar of t that each change concerns, and the objects and arrays around it.
func (t *tree) leadingTo(list []change) map[*tree]bool {
	isPath, isWanted := make(map[pathID]bool), make(map[scalarID]bool)
	for _, d := range list {
		isPath[d.at.id()], isWanted[d.id()] = true, true
	}
	found := make(map[*tree]bool)
	var search func(t *tree, at path) bool
	search = func(t *tree, at path) bool {
		if t.isScalar() && isPath[at.id()] && isWanted[scalarID{at.id(), t.normalKey()}] {
			delete(isWanted, scalarID{at.id(), t.normalKey()})
			found[t] = true
		}
		for i, child := range t.children {
			if search(child, t.childPath(at, i)) {
				found[t] = true
			}
		}
		return found[t]
	}
	search(t, path{})
	return found
}

// dropSimilarRecords removes from t the records that are not needed, except for one of each shape.
func (t *tree) dropSimilarRecords(isNeeded map[*tree]bool) {
	t.walk(path{}, func(t *tree, _ path) {
		kept := tree{kind: t.kind}
		seen := make(map[string]bool)
		isLarge := len(t.children) > maxProbes
		for i, child := range t.children {
			isRecord := isLarge || (child.kind == '{' && len(t.children) >= minRecords)
			shape := string(child.kind) + strings.Join(slices.Sorted(slices.Values(child.fields)), ",")
			isSimilar := seen[shape] || (isLarge && len(seen) >= maxShapes)
			if isRecord && isSimilar && !isNeeded[child] {
				continue
			}
			seen[shape] = true
			kept.children = append(kept.children, child)
			if t.kind == '{' {
				kept.fields = append(kept.fields, t.fields[i])
			}
		}
		*t = kept
	})
}
