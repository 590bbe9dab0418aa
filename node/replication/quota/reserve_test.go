package quota

import (
	"testing"

	"dynamo/node/cluster"
	"dynamo/node/storage/store"
)

func TestShortage(t *testing.T) {
	const gib = 1 << 30
	small := func(free, written int64) store.SpaceStats {
		return store.SpaceStats{Guarded: true, Total: 1000, Watermark: 50, Free: free, Written: written}
	}
	for name, c := range map[string]struct {
		space      store.SpaceStats
		last, want cluster.Shortage
	}{
		"a quarter is free":      {space: small(250, 0)},
		"less":                   {space: small(249, 0), want: cluster.NoGrowth},
		"recent writes":          {space: small(260, 20), want: cluster.NoGrowth},
		"half of the reserve":    {space: small(149, 0), want: cluster.OnlyDeletes},
		"a little more":          {space: small(255, 0), last: cluster.NoGrowth, want: cluster.NoGrowth},
		"much more":              {space: small(270, 0), last: cluster.OnlyDeletes},
		"full":                   {space: store.SpaceStats{Guarded: true, Total: 1000, Watermark: 50, Free: 40, Full: true}, last: cluster.OnlyDeletes},
		"not monitored":          {},
		"a large disk":           {space: store.SpaceStats{Guarded: true, Total: 1000 * gib, Watermark: gib, Free: 5 * gib}},
		"a watermark of a third": {space: store.SpaceStats{Guarded: true, Total: 900, Watermark: 300, Free: 480}},
	} {
		if got := nextReport(c.last, c.space); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
