package background

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Cuts are keys in ascending order that divide a database into ranges of a limited size.
//
// A compaction rewrites all tables that overlap, and deletes them only when it has finished. A flush
// of a few scattered deletes makes one small table that overlaps all others, so their space could be
// freed only by a compaction as large as the database. If every new table ends at the next cut,
// overlaps stay within one range, and so do compactions.
type Cuts [][]byte

// table is a table and its level.
type table struct {
	*pebble.SSTableInfo
	level int
}

// FindCuts returns cuts for ranges of at most about rangeBytes. levels is the result of DB.SSTables.
//
// It prefers keys that no table crosses, so most cuts stay the same from one call to the next.
func FindCuts(levels [][]pebble.SSTableInfo, rangeBytes uint64) (cuts Cuts) {
	var tables []table
	for level := range levels {
		for i := range levels[level] {
			tables = append(tables, table{&levels[level][i], level})
		}
	}
	slices.SortFunc(tables, func(a, b table) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	var sinceCut uint64
	for len(tables) > 0 {
		group := tables[:overlapping(tables)]
		tables = tables[len(group):]
		levelBytes := make([]uint64, len(levels))
		var size uint64
		for _, t := range group {
			levelBytes[t.level] += t.Size
			size += t.Size
		}
		// Small groups share a range, as long as that leaves it room to grow.
		if sinceCut > 0 && sinceCut+size > rangeBytes/2 {
			cuts, sinceCut = append(cuts, group[0].Smallest.UserKey), 0
		}
		sinceCut += size
		if size <= rangeBytes {
			continue
		}
		// A large group is divided between the tables of its largest level. The tables that cross these
		// cuts are split by their next compaction.
		largest := slices.Index(levelBytes, slices.Max(levelBytes))
		for _, t := range group[1:] {
			if t.level == largest {
				cuts = append(cuts, t.Smallest.UserKey)
			}
		}
	}
	return slices.CompactFunc(cuts, bytes.Equal)
}

// overlapping returns the number of leading tables that are connected by overlaps.
func overlapping(sorted []table) int {
	end := sorted[0].Largest
	for i, t := range sorted[1:] {
		if c := bytes.Compare(t.Smallest.UserKey, end.UserKey); c > 0 || (c == 0 && end.IsExclusiveSentinel()) {
			return i + 1
		}
		if c := bytes.Compare(t.Largest.UserKey, end.UserKey); c > 0 || (c == 0 && end.IsExclusiveSentinel()) {
			end = t.Largest
		}
	}
	return len(sorted)
}

// Next returns the first cut after key, or limit if that is smaller. A nil limit or result is the end
// of the database.
func (c Cuts) Next(key, limit []byte) []byte {
	i, found := slices.BinarySearchFunc(c, key, bytes.Compare)
	if found {
		i++
	}
	if i == len(c) || (limit != nil && bytes.Compare(limit, c[i]) < 0) {
		return limit
	}
	return c[i]
}
