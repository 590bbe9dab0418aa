package openapi

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// descriptionsJSON has the comments of the Go types behind the schemas, under "Type" and "Type.field".
// "make reference" writes it.
//
//go:embed descriptions.json
var descriptionsJSON string

// addDescriptions describes the named schemas and their fields.
func (s schemas) addDescriptions() error {
	var texts map[string]string
	if err := json.Unmarshal([]byte(descriptionsJSON), &texts); err != nil {
		return fmt.Errorf("read descriptions.json: %w", err)
	}
	for name := range s {
		s[name] = described(s[name], texts[name])
		properties := s.properties(name)
		for _, field := range slices.Sorted(maps.Keys(properties)) {
			text, property := texts[name+"."+field], properties[field].(object)
			if property["$ref"] != nil { // a description beside it would be ignored
				s[name] = described(s[name], text)
			} else {
				properties[field] = described(property, text)
			}
		}
	}
	return nil
}

// described returns a copy of o with text added to its description.
func described(o object, text string) object {
	earlier, _ := o["description"].(string)
	if strings.Contains(earlier, text) {
		return o
	}
	return with(o, "description", strings.TrimSpace(earlier+" "+text))
}
