package valuediff

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// maxIDDepth is how deep an identifying field may be nested in an entry, as in properties.name.
const maxIDDepth = 2

// entries compares two arrays of objects entry by entry, if a field identifies the entries. It
// reports whether it has added differences.
func (d *differ) entries(path string, before, after []any) bool {
	// A longer path is cut off anyway. Stopping here also bounds the work for deeply nested arrays.
	if len(path) >= excerptBytes {
		return false
	}
	scalarsBefore, scalarsAfter := scalarsOf(before), scalarsOf(after)
	name, ok := idField(scalarsBefore, scalarsAfter)
	if !ok {
		return false
	}
	indexBefore, _ := indexBy(name, scalarsBefore)
	indexAfter, _ := indexBy(name, scalarsAfter)
	count := len(d.found) + d.omitted
	for i, entry := range before {
		id := scalarsBefore[i][name]
		if k, kept := indexAfter[id]; kept {
			d.values(clip(path+"["+name+"="+encode(id)+"]", excerptBytes), entry, after[k])
		} else {
			d.add(path+"[]", clip(encode(entry), excerptBytes), "")
		}
	}
	for i, entry := range after {
		if _, kept := indexBefore[scalarsAfter[i][name]]; !kept {
			d.add(path+"[]", "", clip(encode(entry), excerptBytes))
		}
	}
	return len(d.found)+d.omitted > count
}

// idField returns the field that most likely identifies the entries of two arrays. The resolver may
// know it, but scripts and modules do not tell. A wrong guess still gives a true description, only a
// longer one.
//
// The field must have a different value in each entry. Names such as id or sku are preferred, then
// the field that matches the most entries, then strings over numbers.
func idField(before, after []map[string]any) (best string, ok bool) {
	if len(before) == 0 || len(after) == 0 {
		return "", false
	}
	var bestRank []int
	for _, name := range slices.Sorted(maps.Keys(before[0])) {
		indexBefore, uniqueBefore := indexBy(name, before)
		indexAfter, uniqueAfter := indexBy(name, after)
		if !uniqueBefore || !uniqueAfter {
			continue
		}
		matches := 0
		for id := range indexBefore {
			if _, found := indexAfter[id]; found {
				matches++
			}
		}
		_, isString := before[0][name].(string)
		rank := []int{oneIf(looksLikeID(name)), matches, oneIf(isString)}
		if slices.Compare(rank, bestRank) > 0 {
			best, bestRank = name, rank
		}
	}
	return best, bestRank != nil
}

func looksLikeID(name string) bool {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("._-", r) })
	endsInWord := len(words) > 0 && slices.Contains([]string{"id", "key", "sku", "uuid", "code"}, words[len(words)-1])
	return endsInWord || strings.HasSuffix(name, "Id") || strings.HasSuffix(name, "ID")
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// indexBy maps the values of a field to the positions of their entries. unique is false if an entry
// lacks the field or shares its value.
func indexBy(name string, entries []map[string]any) (index map[any]int, unique bool) {
	index = make(map[any]int)
	for i, scalars := range entries {
		id, found := scalars[name]
		_, taken := index[id]
		if !found || taken {
			return nil, false
		}
		index[id] = i
	}
	return index, true
}

// scalarsOf returns the strings and numbers of each entry, by path. It returns nil if an entry has none, and so no ID.
func scalarsOf(entries []any) []map[string]any {
	var all []map[string]any
	for _, entry := range entries {
		scalars := make(map[string]any)
		addScalars(scalars, "", entry, maxIDDepth)
		if len(scalars) == 0 {
			return nil
		}
		all = append(all, scalars)
	}
	return all
}

func addScalars(scalars map[string]any, prefix string, entry any, depth int) {
	object, _ := entry.(map[string]any)
	for name, value := range object {
		// Such names could collide with the path of a nested field, or multiply the size of the paths.
		if strings.Contains(name, ".") || len(name) > excerptBytes {
			continue
		}
		switch value.(type) {
		case string, json.Number:
			scalars[prefix+name] = value
		case map[string]any:
			if depth > 1 {
				addScalars(scalars, prefix+name+".", value, depth-1)
			}
		}
	}
}
