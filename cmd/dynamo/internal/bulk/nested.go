package bulk

import (
	"encoding/json"
	"fmt"
	"strings"
)

// maxNestingDepth bounds the search for nested records. Elasticsearch has them at depth 2, in hits.hits.
const maxNestingDepth = 3

// withNestedRecordsHint adds advice to the error for an object without the field key, if the records seem to be
// inside that object, as in {"rows":[{"id":1},{"id":2}]}.
func withNestedRecordsHint(err error, object jsonObject, key string) error {
	filter := findNestedRecords(object, key, maxNestingDepth)
	if filter == "" {
		return err
	}
	if !strings.HasPrefix(filter, ".") {
		filter = "." + filter
	}
	return fmt.Errorf("%w; the records seem to be inside this object: extract them with jq '%.200s'", err, filter)
}

// findNestedRecords returns the jq filter that yields the objects with the field key, or "" if there are none.
// They are the elements of an array, or the members of an object.
func findNestedRecords(object jsonObject, key string, depth int) (filter string) {
	if depth == 0 {
		return ""
	}
	for i, value := range object.values {
		var elements []json.RawMessage
		if json.Unmarshal(value, &elements) == nil && len(elements) > 0 && hasField(elements[0], key) {
			return jqStep(object.names[i])
		}
	}
	if len(object.values) > 1 && hasField(object.values[0], key) && hasField(object.values[1], key) {
		return "[]"
	}
	for i, value := range object.values {
		inner, _ := parseObject(value) // other values have no fields
		if rest := findNestedRecords(inner, key, depth-1); rest != "" {
			return jqStep(object.names[i]) + rest
		}
	}
	return ""
}

func hasField(value json.RawMessage, name string) bool {
	object, err := parseObject(value)
	if err == nil {
		_, _, err = object.find(name, false)
	}
	return err == nil
}

// jqStep returns the part of a jq filter that selects a field. It is safe within the single quotes of a shell.
func jqStep(name string) string {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
	if name != "" && strings.Trim(name, letters) == "" {
		return "." + name
	}
	quoted, _ := json.Marshal(name) // a string always has an encoding
	return "[" + strings.ReplaceAll(string(quoted), "'", `\u0027`) + "]"
}
