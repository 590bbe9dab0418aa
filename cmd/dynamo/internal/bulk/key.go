package bulk

import (
	"cmp"
	"strings"
)

// DefaultKeySeparator is the default of SourceOptions.KeySeparator.
const DefaultKeySeparator = "/"

// joinKey builds a key from the cells or fields that Keys names.
func (o SourceOptions) joinKey(parts []string) string {
	return strings.Join(parts, cmp.Or(o.KeySeparator, DefaultKeySeparator))
}
