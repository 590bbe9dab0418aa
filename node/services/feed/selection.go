package feed

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// selection is the set of keys that a watch follows: those with a prefix, or those of a list.
type selection struct {
	// prefix is the watch's prefix, or the longest common prefix of keys. Members filter polls by it.
	prefix string
	// keys is sorted and has no duplicates. It is empty for the watch of a prefix.
	keys []string
}

func selectionOf(r Request) selection {
	if len(r.Keys) == 0 {
		return selection{prefix: string(r.Prefix)}
	}
	keys := slices.Clone(r.Keys)
	slices.Sort(keys)
	keys = slices.Compact(keys)

	// In a sorted list, the first and the last key have the shortest common prefix.
	prefix, last := keys[0], keys[len(keys)-1]
	for !strings.HasPrefix(last, prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	return selection{prefix: prefix, keys: keys}
}

func (s selection) contains(key []byte) bool {
	if len(s.keys) == 0 {
		return strings.HasPrefix(string(key), s.prefix)
	}
	_, found := slices.BinarySearch(s.keys, string(key))
	return found
}

// keysHash identifies the list of keys in a cursor. It is 0 only for the watch of a prefix.
func (s selection) keysHash() uint64 {
	if len(s.keys) == 0 {
		return 0
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%x", s.keys))
	return max(binary.BigEndian.Uint64(sum[:]), 1)
}
