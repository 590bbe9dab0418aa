package laws

import (
	"iter"
	"slices"
	"strings"
	"time"
)

// Each kind of variation takes away one usual reason for a removal. A variation keeps the record in its position and
// of its type, because a resolver may have forgotten all arrays. The resolver may refuse any of them.

const (
	// maxExampleRecords limits the records that are taken from other values, and maxExamples those values.
	maxExampleRecords = 8
	maxExamples       = 12
	// maxNames limits the scalars of a record that are taken for its ID or for references.
	maxNames = 16
	// maxCollections limits the objects and arrays in which markers and the targets of references are expected.
	maxCollections = 12
	// maxRecordScalars limits the scalars of a record that are varied one at a time.
	maxRecordScalars = 1024
	// maxTargetBytes limits the copies of a large member that withTargets adds.
	maxTargetBytes = 256 << 10
)

// nearValues changes the scalar a little, for a quantity below one.
func (r removal) nearValues(yield func(value) bool) {
	others := r.scalar.neighbors()
	if positive, isNegative := strings.CutPrefix(r.scalar.text, "-"); isNegative && r.scalar.kind == '0' {
		others = append(others, &tree{kind: '0', text: positive})
	}
	for _, other := range others {
		if !yield(r.v.withField(r.scalar, other)) {
			return
		}
	}
}

// earlierTime sets the clock to 1970, when no record has expired.
func (r removal) earlierTime(yield func(value) bool) {
	if r.c.opts.isMerge3() && r.c.probe.kind == equalValues {
		return // this probe has the time 0
	}
	v := r.v
	v.timeMs = 1
	yield(v)
}

// isZeroed reports whether the result has the field, but with a zero value. The resolver may then have rounded or
// cut it, and keeping a very different value would not show that it removes anything.
func (r removal) isZeroed() bool { return r.out.hasField(r.record.path) }

// exampleContents gives the record the content of others from the same collection.
func (r removal) exampleContents(yield func(value) bool) {
	if r.isZeroed() {
		return
	}
	collection, _ := r.v.parentOf(r.record)
	found := 0
	for member := range r.exampleMembers(collection) {
		if member.kind != r.record.kind || (!member.isScalar() && len(member.children) == 0) {
			continue
		}
		found++
		if found > maxExampleRecords || !yield(r.v.withField(r.record, member)) {
			return
		}
	}
}

// exampleMembers yields the first and the last member that each example has in a collection. It compares only the
// name and the depth of the collection, because the records around it may have other IDs.
func (r removal) exampleMembers(collection field) iter.Seq[*tree] {
	return func(yield func(*tree) bool) {
		for _, example := range r.examples {
			if r.c.ctx.Err() != nil {
				return
			}
			all := containersOf(example)
			i := slices.IndexFunc(all, func(f field) bool {
				return len(f.children) > 0 && f.depth() == collection.depth() && f.path.lastName() == collection.path.lastName()
			})
			if i < 0 {
				continue
			}
			members := all[i].children
			if !yield(members[0]) || (len(members) > 1 && !yield(members[len(members)-1])) {
				return
			}
		}
	}
}

// extremeContents changes many fields of a record at once: it empties the record, clears or sets its flags, and moves
// its times and numbers to one end.
func (r removal) extremeContents(yield func(value) bool) {
	if !r.isRecord() || (r.record.kind == '{' && !yield(r.v.withField(r.record, &tree{kind: '{'}))) {
		return
	}
	for end, flag := range []string{"false", "true"} {
		flags, numbers := r.record.clone(), r.record.clone()
		for _, t := range flags.nodes() {
			if t.kind == 'v' && t.text != "null" {
				t.text = flag
			}
		}
		numbers.walk(r.record.path, func(t *tree, at path) {
			for i, child := range t.children {
				if extremes := child.extremes(); extremes != nil && !looksLikeIdentifier(t.childPath(at, i)) {
					t.children[i] = extremes[end]
				}
			}
		})
		if !yield(r.v.withField(r.record, flags)) || !yield(r.v.withField(r.record, numbers)) {
			return
		}
	}
}

// otherValues changes or removes one scalar of the record at a time. It is for a resolver that refuses the bolder
// variations, and for a state such as "archived".
func (r removal) otherValues(yield func(value) bool) {
	if r.isZeroed() {
		return
	}
	scalars := r.scalars()
	if r.c.opts.isScript() {
		source := string(r.c.opts.config)
		scalars = slices.DeleteFunc(scalars, func(f field) bool { return r.isRecord() && !strings.Contains(source, f.path.lastName()) })
	}
	for _, valuesFor := range []func(field) []*tree{
		func(f field) []*tree { return slices.Concat(f.extremes(), r.c.ownSampleValues(f)) },
		func(field) []*tree {
			if !r.isRecord() {
				return nil
			}
			return []*tree{nil, {kind: 'v', text: "null"}}
		},
		r.c.scriptValues,
	} {
		for _, f := range scalars {
			if r.c.ctx.Err() != nil {
				return
			}
			for _, other := range valuesFor(f) {
				if !yield(r.v.withField(f, other)) {
					return
				}
			}
		}
	}
}

// withoutMarkers removes the members that mention the record from one other collection at a time.
func (r removal) withoutMarkers(yield func(value) bool) {
	names := r.names()
	isMention := func(text string) bool {
		return slices.ContainsFunc(names, func(name *tree) bool { return strings.HasPrefix(text, name.text) || strings.HasSuffix(text, name.text) })
	}
	mentions := func(t *tree) bool { return isMention(t.text) || slices.ContainsFunc(t.fields, isMention) }
	for _, collection := range r.collections() {
		if collection.contains(r.record) {
			continue
		}
		rest := collection.clone()
		rest.dropIf(func(i int) bool {
			return (rest.kind == '{' && isMention(rest.fields[i])) || slices.ContainsFunc(rest.children[i].nodes(), mentions)
		})
		if !yield(r.v.withField(collection, rest)) {
			return
		}
	}
}

// withTargets adds the members to which the record may refer to one collection at a time.
func (r removal) withTargets(yield func(value) bool) {
	names := r.names()
	r.v = r.withOmittedCollections()
	for _, collection := range r.collections() {
		// Without an example, the members may be objects or scalars.
		models := []*tree{{kind: '{'}, {kind: '"', text: "a"}}
		for member := range r.exampleMembers(collection) {
			models = []*tree{member}
			break
		}
		for _, model := range models {
			more := collection.clone()
			copies := 1 + maxTargetBytes/len(model.append(nil))
			for _, name := range names[:min(len(names), copies)] {
				switch {
				case more.kind == '[':
					more.children = append(more.children, model.withID(name))
				case !collection.contains(r.record) || !slices.Contains(more.fields, name.text):
					more.set(name.text, model)
				}
			}
			if !yield(r.v.withField(collection, more)) {
				return
			}
		}
	}
}

// withOmittedCollections returns the value with an empty member for each top-level collection that only examples have.
func (r removal) withOmittedCollections() value {
	root, _ := parseLarge(r.v.bytes) // it has a field, so it is valid
	for _, example := range r.examples {
		if r.c.ctx.Err() != nil {
			break
		}
		other, err := parseLarge(example.bytes)
		// The members of a large object are records, and not collections.
		if err != nil || root.kind != '{' || len(other.fields) > maxFieldNames {
			continue
		}
		for i, name := range other.fields {
			if member := other.children[i]; !member.isScalar() && !slices.Contains(root.fields, name) {
				root.set(name, &tree{kind: member.kind})
			}
		}
	}
	return r.v.withField(field{}, root)
}

// withID returns an element of an array that is like t, and that id identifies.
func (t *tree) withID(id *tree) *tree {
	if t.kind != '{' {
		return id
	}
	element := t.clone()
	i := slices.IndexFunc(t.fields, func(name string) bool { return strings.EqualFold(name, "id") })
	if i < 0 {
		i = slices.IndexFunc(t.fields, func(name string) bool { return name == "name" || looksLikeIdentifier(path{}.member(name)) })
	}
	if i < 0 {
		element.set("id", id)
	} else {
		element.children[i] = id
	}
	return element
}

// collections returns the outermost objects and arrays of the value that are not part of the record.
func (r removal) collections() []field {
	list := sortedByDepth(slices.DeleteFunc(containersOf(r.v), r.record.contains), field.depth)
	return slices.Clone(list[:min(len(list), maxCollections)])
}

// scalars returns the scalars of the record. Those nearest to the dropped one come first.
func (r removal) scalars() []field {
	list := slices.DeleteFunc(fieldsOf(r.v.bytes), func(f field) bool { return !f.isScalar() || !r.record.contains(f) })
	return nearest(list, r.scalar, maxRecordScalars)
}

// names returns the key, texts and numbers by which the record and the rest of the value may refer to each other.
func (r removal) names() (names []*tree) {
	add := func(name *tree) {
		isKnown := slices.ContainsFunc(names, func(other *tree) bool { return other.text == name.text })
		if name.kind != 'v' && name.text != "" && !isKnown && len(names) < maxNames {
			names = append(names, name)
		}
	}
	if parent, i := r.v.parentOf(r.record); parent.kind == '{' {
		add(&tree{kind: '"', text: parent.fields[i]})
	}
	for _, f := range r.scalars() {
		add(f.tree)
	}
	return names
}

// extremes returns a very late and a very early value of the same form as t, if t is a number or begins with a date.
func (t *tree) extremes() []*tree {
	both := func(late, early string) []*tree {
		return []*tree{{kind: t.kind, text: late}, {kind: t.kind, text: early}}
	}
	date := t.text[:min(len(t.text), len(time.DateOnly))]
	if _, err := time.Parse(time.DateOnly, date); err == nil {
		return both("2999-01-01"+t.text[len(date):], "1970-01-01"+t.text[len(date):])
	}
	whole, _, _ := strings.Cut(strings.TrimPrefix(t.text, "-"), ".")
	if whole == "" || strings.Trim(whole, "0123456789") != "" {
		return nil
	}
	// That is a time in the far future in seconds and in milliseconds. Nanoseconds still fit in 64 bits.
	const digitsOfMilliseconds = 13
	return both(strings.Repeat("8", max(len(whole), digitsOfMilliseconds)), "1")
}
