package plugins_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dynamo/resolver"
)

func mustUpdate(t *rapid.T, m *resolver.Module, value, op, id string) string {
	got, err := update(m, value, op, id)
	if err != nil {
		t.Fatalf("%s on %s: %v", op, value, err)
	}
	return got
}

// patched is the algorithm of RFC 7396.
func patched(target, patch any) any {
	members, ok := patch.(map[string]any)
	if !ok {
		return patch
	}
	old, _ := target.(map[string]any)
	out := mapsUnion(map[string]any{}, old)
	for name, v := range members {
		if v == nil {
			delete(out, name)
		} else {
			out[name] = patched(out[name], v)
		}
	}
	return out
}

func TestPatchModel(t *testing.T) {
	m := load(t, newRuntime(t), "json-merge")
	rapid.Check(t, func(t *rapid.T) {
		value, patch := jsonGen{t}.state("json-merge"), jsonGen{t}.state("json-merge")
		want := marshal(t, patched(unmarshal[any](t, value), unmarshal[any](t, patch)))
		if got := mustUpdate(t, m, value, "PATCH "+patch, "a"); normalizeJSON(t, got) != normalizeJSON(t, want) {
			t.Fatalf("%s on %s = %s, want %s", patch, value, got, want)
		}
	})
}

// TestBusyKeyModel makes the calls of a node on a busy key: each client changes an earlier value,
// and its result is merged into the current one. Every change must count exactly once.
func TestBusyKeyModel(t *testing.T) {
	m := loadAny(t, newRuntime(t), shopRules)
	rapid.Check(t, func(t *rapid.T) {
		d := jsonGen{t}
		history := []string{`{"first":0,"items":{},"last":0,"tags":[]}`}
		items, tags, first, last := map[string]any{}, map[string]bool{}, 0, 0
		for i := range 20 {
			base, current := d.oneOf(history), history[i]
			sku, amount, seen := d.oneOf([]string{"tea", "milk", "é"}), json.Number(d.oneOf(numbers)), d.upTo(100)-50
			removed := unmarshal[struct{ Tags []int }](t, base).Tags
			removed = removed[:d.upTo(len(removed))]
			op := fmt.Sprintf(`{"add":{"items.%s":%s},"insert":{"tags":[%d]},"remove":{"tags":%s},"see":{"first":%d,"last":%[5]d}}`,
				sku, amount, i, marshal(t, removed), seen)

			items[sku] = json.Number(new(big.Rat).Add(number(items[sku]), number(amount)).FloatString(12))
			tags[fmt.Sprint(i)] = true
			for _, tag := range removed {
				delete(tags, fmt.Sprint(tag))
			}
			first, last = min(first, seen), max(last, seen)
			want := marshal(t, map[string]any{"items": items, "tags": listOf(tags), "first": first, "last": last})

			got, err := mergeFrom(m, base, current, mustUpdate(t, m, base, op, "a"))
			if err != nil || normalizeJSON(t, got) != normalizeJSON(t, want) {
				t.Fatalf("%s on %s, merged into %s = %s, %v; want %s", op, base, current, got, err, want)
			}
			history = append(history, got)
		}
	})
}

func TestCartOperationsModel(t *testing.T) {
	m := load(t, newRuntime(t), "cart")
	rapid.Check(t, func(t *rapid.T) {
		d := jsonGen{t}
		value := d.state("cart")
		remove, add, take := d.array(3, func() string { return d.oneOf(keys) }), d.object(d.count), d.object(d.count)
		items := unmarshal[struct{ Items map[string]int }](t, value).Items
		for _, sku := range unmarshal[[]string](t, remove) {
			delete(items, sku)
		}
		for sku, n := range unmarshal[map[string]int](t, add) {
			items[sku] += n
		}
		for sku, n := range unmarshal[map[string]int](t, take) {
			if old, ok := items[sku]; ok {
				items[sku] = max(old-n, 0)
			}
		}
		op := fmt.Sprintf(`{"take":%s,"add":%s,"remove":%s}`, take, add, remove)
		if got, want := mustUpdate(t, m, value, op, "a"), `{"items":`+marshal(t, items)+`}`; got != want {
			t.Fatalf("%s on %s = %s, want %s", op, value, got, want)
		}
	})
}

// runPartitioned gives each side of a partition one client and returns the merged result. Some
// operations are retried on the other side; the partition then heals before the next one.
func runPartitioned(t *rapid.T, m *resolver.Module, nextOperation func(client int) string) string {
	d := jsonGen{t}
	sides := [2]string{`{}`, `{}`}
	for i := range 12 {
		client := d.upTo(1)
		op, id := nextOperation(client), fmt.Sprintf("c%d/%d", client, i)
		sides[client] = mustUpdate(t, m, sides[client], op, id)
		if d.upTo(3) == 0 {
			healed := mustMerge(t, m, sides[client], mustUpdate(t, m, sides[1-client], op, id))
			sides = [2]string{healed, healed}
		}
	}
	return mustMerge(t, m, sides[:]...)
}

func TestCounterOperationsModel(t *testing.T) {
	m := load(t, newRuntime(t), "pn-counter")
	rapid.Check(t, func(t *rapid.T) {
		want := 0
		value := runPartitioned(t, m, func(int) string {
			n := jsonGen{t}.upTo(20) - 10
			want += n
			return fmt.Sprintf(`{"add":%d}`, n)
		})
		c := unmarshal[struct{ P, N map[string]int }](t, value)
		if got := c.P["c0"] + c.P["c1"] - c.N["c0"] - c.N["c1"]; got != want {
			t.Fatalf("%s counts %d, want %d", value, got, want)
		}
	})
}

func TestSetOperationsModel(t *testing.T) {
	m := load(t, newRuntime(t), "or-set")
	rapid.Check(t, func(t *rapid.T) {
		want := map[string]bool{}
		value := runPartitioned(t, m, func(client int) string {
			element := func() string { return fmt.Sprint(client, jsonGen{t}.upTo(3)) }
			removed, a, b := element(), element(), element()
			delete(want, removed)
			want[a], want[b] = true, true
			return fmt.Sprintf(`{"remove":[%q],"insert":[%q,%q]}`, removed, a, b)
		})
		got := unmarshal[struct{ Adds map[string]any }](t, value).Adds
		if !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))) {
			t.Fatalf("got %s, want the elements %v", value, want)
		}
	})
}
