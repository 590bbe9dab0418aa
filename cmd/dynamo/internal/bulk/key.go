package bulk

import (
	"cmp"
	"slices"
	"strings"
)

// DefaultKeySeparator is the default of SourceOptions.KeySeparator.
const DefaultKeySeparator = "/"

// joinKey builds a key from the cells or fields that Keys names. It is empty if all of them are.
func (o SourceOptions) joinKey(parts []string) string {
	if slices.Max(parts) == "" {
		return ""
	}
	return strings.Join(parts, cmp.Or(o.KeySeparator, DefaultKeySeparator))
}
