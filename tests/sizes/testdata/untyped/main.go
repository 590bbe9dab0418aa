// Command untyped merges nested objects of scalars without knowing their fields. It does not merge removals.
package main

import "dynamo/resolver/guest/merge3"

type object = map[string]any

var _ = merge3.JSON(func(base, older, newer object) (object, error) { return merge(base, older, newer), nil })

func merge(base, older, newer object) object {
	if newer == nil {
		return older
	}
	for name, value := range older {
		if nested, ok := value.(object); ok {
			nestedBase, _ := base[name].(object)
			nestedNewer, _ := newer[name].(object)
			newer[name] = merge(nestedBase, nested, nestedNewer)
		} else if _, isObject := newer[name].(object); !isObject && newer[name] == base[name] {
			newer[name] = value
		}
	}
	return newer
}

func main() {}
