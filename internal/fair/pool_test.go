package fair

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// However the users take turns, those that keep asking end up with equal shares, and then nothing is evicted.
func TestPoolConverges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		capacity := rapid.IntRange(1, 40).Draw(t, "capacity")
		users := []User{token("a"), token("b"), subject("x"), subject("y")}
		p := NewPool(PoolOptions[int]{Capacity: capacity})
		owners := map[int]User{}
		item := 0
		add := func(u User) bool {
			item++
			evicted, ok := p.Add(u, item)
			if evicted != nil {
				if owners[evicted.Item] != evicted.User || evicted.User == u {
					t.Fatalf("%v evicted %+v", u, evicted)
				}
				delete(owners, evicted.Item)
			}
			if ok {
				owners[item] = u
			}
			if p.Len() != len(owners) || len(owners) > capacity || (!ok && len(owners) < capacity) {
				t.Fatalf("the pool has %d of %d items, and Add returned %v", p.Len(), len(owners), ok)
			}
			return ok
		}
		for _, u := range rapid.SliceOfN(rapid.SampledFrom(users), 0, 100).Draw(t, "arrivals") {
			add(u)
			if rapid.IntRange(0, 4).Draw(t, "remove") == 0 {
				gone := rapid.IntRange(1, item).Draw(t, "item")
				p.Remove(gone)
				delete(owners, gone)
			}
		}
		for range 2 * capacity {
			for _, u := range users {
				add(u)
			}
		}
		for _, u := range users {
			if add(u) {
				t.Fatalf("%v still evicts", u)
			}
		}
		var held [4]int
		for _, owner := range owners {
			for i, u := range users {
				if u == owner {
					held[i]++
				}
			}
		}
		issuer := held[2] + held[3]
		groupsDiffer := max(held[0], held[1], issuer)-min(held[0], held[1], issuer) > 1
		subjectsDiffer := max(held[2], held[3])-min(held[2], held[3]) > 1
		if groupsDiffer || subjectsDiffer {
			t.Fatalf("the users hold %v", held)
		}
	})
}

func TestPoolEvictsLeakedItemsFirst(t *testing.T) {
	// An item is its idle time.
	p := NewPool(PoolOptions[time.Duration]{Capacity: 6, Idle: func(d time.Duration) time.Duration { return d }, LeakedAfter: 100})
	p.Add(token("light"), 900)
	for _, idle := range []time.Duration{1, 200, 50, 100, 2} {
		p.Add(token("heavy"), idle)
	}
	for i, c := range []struct {
		user string
		// want is 0 if the item must be refused.
		want time.Duration
	}{{"heavy", 0}, {"other", 200}, {"other", 100}, {"other", 0}, {"new", 900}, {"new", 50}} {
		evicted, ok := p.Add(token(c.user), time.Duration(10+i))
		if ok != (c.want != 0) || (ok && evicted.Item != c.want) {
			t.Fatalf("step %d: got %+v, %v; want item %d", i, evicted, ok, c.want)
		}
	}
}

func TestLargePoolFindsTheHeavyUser(t *testing.T) {
	const capacity = 20 * maxCandidates
	p := NewPool(PoolOptions[int]{Capacity: capacity})
	for i := range capacity {
		u := subject(fmt.Sprint(i))
		if i >= capacity-capacity/10 {
			u = subject("heavy")
		}
		p.Add(u, i)
	}
	for i := range 100 {
		evicted, ok := p.Add(subject(fmt.Sprint("new", i)), capacity+i)
		if !ok || evicted.User != subject("heavy") {
			t.Fatalf("got %+v, %v; want an item of the heavy user", evicted, ok)
		}
	}
}
