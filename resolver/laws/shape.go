package laws

import (
	"fmt"
	"slices"

	"dynamo/resolver"
)

// Merge code from elsewhere often returns a report such as {"merged":...,"conflicts":[]}, or the JSON text of its result.
// That looks like the conversion of an old schema, because all data moves. But a conversion leaves its own result as it is.

// findOtherShape describes a call in which merge3 returns something else than a value like its arguments, or returns "".
// For other resolvers, that breaks the law Idempotent.
func (c *checker) findOtherShape(samples []value) string {
	if !c.opts.isMerge3() {
		return ""
	}
	equalSides := func(value) []probe { return []probe{{kind: equalValues}} }
	differentSides := func(v value) []probe {
		// A flag that the probe clears would look like a missing field.
		return probesOf(slices.DeleteFunc(pivotsNear(v, field{}), func(p pivot) bool { return p.rank == rankBoolean }))
	}
	for _, v := range samples[:min(len(samples), maxSelfMerges)] {
		for _, probesFor := range []func(value) []probe{equalSides, differentSides} {
			p, once, err := c.runFirst(probesFor(v), v)
			if err != nil || !hasMoved(v, once) {
				continue
			}
			_, twice, err := c.runFirst(probesFor(once), once)
			isRefused := resolver.CodeOf(err) != "" && !isExhausted(err) && c.ctx.Err() == nil
			movesAgain := err == nil && (lacksShape(once, twice) || hasAsText(once, twice))
			isText := scalar(once.bytes).kind == '"' && hasAsText(v, once)
			if isRefused || movesAgain || isText {
				return fmt.Sprintf(otherShape+"\n%s%s", probeExample(p, v, once),
					"Readers get this result as the value. Return the merged value itself, and not a report or a JSON text that contains it.")
			}
		}
	}
	return ""
}

// runFirst returns the first of the probes that succeeds on v, and its result. If none does, it prefers an error of the resolver.
func (c *checker) runFirst(probes []probe, v value) (probe, value, error) {
	failure := errNoPivot
	for _, p := range probes {
		out, err := c.runProbe(p, v)
		if err == nil {
			return p, out, nil
		}
		if resolver.CodeOf(err) != "" {
			failure = err
		}
	}
	return probe{}, value{}, failure
}

// hasMoved reports whether out has data of v in another shape. A result that only lacks data does not count.
func hasMoved(v, out value) bool {
	before, errBefore := parseTree(v.bytes)
	after, errAfter := parseLarge(out.bytes)
	switch {
	case errBefore != nil || errAfter != nil || (after.isScalar() && after.blank()):
		return false
	case before.kind != after.kind:
		return true
	}
	known := contentsOf(v.bytes)
	return lacksShape(v, out) && slices.ContainsFunc(fieldsOf(out.bytes), func(f field) bool {
		return f.isScalar() && !f.blank() && !known.has(f.path)
	})
}

// lacksShape reports whether out has another type than v, or lacks most of its paths.
func lacksShape(v, out value) bool { return shapeOf(v).isLackingIn(out) }

// shape is the type and the paths of a value.
type shape struct {
	kind     byte
	contents contents
}

func shapeOf(v value) shape { return shape{scalar(v.bytes).kind, contentsOf(v.bytes)} }

func (s shape) isLackingIn(out value) bool {
	if out.deleted {
		return false
	}
	after, kept := shapeOf(out), 0
	for _, scalars := range after.contents {
		if s.contents.has(scalars.path) {
			kept++
		}
	}
	return s.kind != after.kind || 2*kept < len(s.contents)
}

// hasAsText reports whether out is or contains a string with the JSON text of an object or array like v.
func hasAsText(v, out value) bool {
	before := shapeOf(v)
	return slices.ContainsFunc(scalar(out.bytes).nodes(), func(t *tree) bool {
		text := value{bytes: []byte(t.text)}
		return t.kind == '"' && contentsOf(text.bytes) != nil && !before.isLackingIn(text)
	})
}
