package bulk

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"

	"dynamo/cmd/dynamo/internal/progress"
)

// DefaultKeySeparator is the default of SourceOptions.KeySeparator.
const DefaultKeySeparator = "/"

// keyJoiner builds keys from several columns or fields. It refuses parts that give the key of earlier,
// different parts, such as (a, b/c) after (a/b, c), because one record would overwrite the other.
type keyJoiner struct {
	separator string
	seed      maphash.Seed
	// seen has the keys that could be split in more than one way, by their hashes.
	seen   map[uint64]joinedKey
	meter  *progress.Meter
	warned bool
}

type joinedKey struct {
	partsHash uint64
	line      int
}

func newKeyJoiner(o SourceOptions, meter *progress.Meter) *keyJoiner {
	return &keyJoiner{
		separator: cmp.Or(o.KeySeparator, DefaultKeySeparator),
		seed:      maphash.MakeSeed(),
		seen:      make(map[uint64]joinedKey),
		meter:     meter,
	}
}

// join returns the key of the record that starts on the given line.
func (j *keyJoiner) join(parts []string, line int) (string, error) {
	key := strings.Join(parts, j.separator)
	// A single character of a longer separator is enough: (a:, b) and (a, :b) both give a:::b.
	hasSeparator := func(part string) bool { return strings.ContainsAny(part, j.separator) }
	if len(parts) == 1 || !slices.ContainsFunc(parts, hasSeparator) {
		return key, nil
	}
	keyHash, partsHash := maphash.String(j.seed, key), maphash.String(j.seed, fmt.Sprintf("%q", parts))
	earlier, found := j.seen[keyHash]
	switch {
	case found && earlier.partsHash != partsHash:
		return "", fmt.Errorf("the parts %.100q give the key %.100q, like the different parts on line %d; set --key-separator to text that no part contains",
			parts, key, earlier.line)
	case found:
	case len(j.seen) < maxTrackedKeys:
		j.seen[keyHash] = joinedKey{partsHash, line}
	case !j.warned:
		j.warned = true
		j.meter.Warnf("line %d: too many keys have %q in a part to check that they all differ; set --key-separator to text that no part contains", line, j.separator)
	}
	return key, nil
}
