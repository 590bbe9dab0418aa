package archive

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// history writes a chain in which keys of both partitions are replaced and removed. It returns the
// objects of the last point.
func (m *memory) history() map[string]string {
	ctx, state := m.t.Context(), make(map[string]string)
	padding := make([]byte, 0, 2000) // makes the full point large enough for two increments
	for i := range 60 {
		padding = append(padding, checksum([]byte{byte(i)})[:24]...)
	}
	for _, changes := range []map[string]string{
		{"0a": "1", "0b": "1", "0c": "1", "1a": "1", "1b": string(padding)},
		{"0a": "2", "0b": ""},
		{"0c": "3", "1a": "3"},
	} {
		w := m.begin("other", false)
		w.mu.manifest.Keyspaces[0].Name = "ks"
		for partition := range 2 {
			l := w.NewLayer(TreeID{"ks", partition})
			for _, key := range slices.Sorted(maps.Keys(changes)) {
				if key[0] != byte('0'+partition) {
					continue
				}
				var previous causal.Hash
				if state[key] != "" {
					previous = causal.HashOf([]byte(state[key]))
				}
				delete(state, key)
				if changes[key] != "" {
					state[key] = string(object(changes[key]))
				}
				assert.OK(m.t, l.Set(ctx, []byte(key), []byte(state[key]), previous))
			}
			assert.OK(m.t, l.Commit(ctx))
		}
		_, err := w.Finish(ctx, Outcome{})
		assert.OK(m.t, err)
	}
	if points := m.open().Points(); len(m.open().lineage(points[2].Manifest)) != 3 {
		m.t.Fatal("the points are not one chain")
	}
	return state
}

// dropSummaries turns the points into those that release 0.3 would have written.
func (m *memory) dropSummaries() {
	for _, p := range m.open().points {
		p.Manifest.Summaries = nil
		b, err := encodeManifest(p.Manifest)
		assert.OK(m.t, err)
		m.files[pointFile(p.ID, manifestFile)] = b
		delete(m.files, pointFile(p.ID, summaryFile))
	}
}

// salvage reads the last point, and fails the test if it returns a wrong object or loses one silently.
// It returns the number of intact keys, and whether all others were listed by name.
func (m *memory) salvage(want map[string]string, damage string) (intact int, named bool) {
	a := m.open()
	s, err := a.Salvage(m.t.Context(), a.points[len(a.points)-1])
	if err != nil {
		return 0, false
	}
	missing, unnamed := maps.Clone(want), len(s.Gaps) > 0
	for partition := range 2 {
		loss, err := s.Objects(m.t.Context(), TreeID{"ks", partition}, nil, func(entries []Entry) error {
			for _, e := range entries {
				if missing[string(e.Key)] != string(e.Object) {
					m.t.Fatalf("%s: key %s has a wrong object", damage, e.Key)
				}
				delete(missing, string(e.Key))
				intact++
			}
			return nil
		})
		assert.OK(m.t, err)
		for _, key := range loss.Keys {
			delete(missing, key)
		}
		unnamed = unnamed || loss.Unnamed
	}
	if len(missing) > 0 && !unnamed {
		m.t.Fatalf("%s: %d keys are lost without a report", damage, len(missing))
	}
	return intact, len(missing) == 0
}

// No block of the history has more than one key that is current in the last point.
func TestOneWrongBitCostsOneBlock(t *testing.T) {
	for _, summaries := range []bool{true, false} {
		m := newMemory(t)
		want := m.history()
		if !summaries {
			m.dropSummaries()
		}
		for name, data := range m.files {
			for i := 0; i < len(data); i += 11 {
				data[i] ^= 1
				damage := fmt.Sprintf("byte %d of %s", i, name)
				intact, named := m.salvage(want, damage)
				if bounded := summaries || path.Ext(name) != ".pack"; bounded && (intact < len(want)-1 || !named) {
					t.Fatalf("%s: %d of %d keys are intact, the rest is named: %t", damage, intact, len(want), named)
				}
				data[i] ^= 1
			}
		}
	}
}

func TestLostFilesBringNoOldValuesBack(t *testing.T) {
	for _, summaries := range []bool{true, false} {
		m := newMemory(t)
		want := m.history()
		if !summaries {
			m.dropSummaries()
		}
		all, points := m.files, m.open().points
		for first := range all {
			for second := range all {
				m.files = maps.Clone(all)
				delete(m.files, first)
				delete(m.files, second)
				if len(m.open().points) == len(points) {
					m.salvage(want, "without "+first+" and "+second)
				}
			}
		}
		m.files = maps.Clone(all)
		delete(m.files, packName(points[1].ID, 0))
		delete(m.files, pointFile(points[1].ID, manifestFile))
		if intact, named := m.salvage(want, "without the second point"); summaries && (intact != len(want)-1 || !named) {
			t.Errorf("without the second point, %d of %d keys are intact, the rest is named: %t", intact, len(want), named)
		}
	}
}
