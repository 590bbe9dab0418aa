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
		p := NewPool(PoolOptions[int]{Capacity: int64(capacity)})
		owners := map[int]User{}
		item := 0
		add := func(u User) bool {
			item++
			evicted, ok := p.Add(u, item)
			for _, evicted := range evicted {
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
		if ok != (c.want != 0) || (ok && (len(evicted) != 1 || evicted[0].Item != c.want)) {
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
		if !ok || len(evicted) != 1 || evicted[0].User != subject("heavy") {
			t.Fatalf("got %+v, %v; want an item of the heavy user", evicted, ok)
		}
	}
}

type sizedItem struct {
	id   int
	size int64
}

func newSizedPool(capacity int64) *Pool[sizedItem] {
	return NewPool(PoolOptions[sizedItem]{Capacity: capacity, Size: func(i sizedItem) int64 { return i.size }})
}

func TestLargeItemEvictsSeveralOrNone(t *testing.T) {
	p := newSizedPool(100)
	for i := range 10 {
		p.Add(token("heavy"), sizedItem{i, 10})
	}
	for i, c := range []struct {
		size int64
		// evicted is -1 if the item must be refused.
		evicted, left int
	}{{101, -1, 10}, {60, -1, 10}, {25, 3, 8}, {5, 0, 9}, {30, -1, 9}, {20, 2, 8}, {1, -1, 8}} {
		evicted, ok := p.Add(token("light"), sizedItem{100 + i, c.size})
		if ok != (c.evicted >= 0) || len(evicted) != max(c.evicted, 0) || p.Len() != c.left {
			t.Fatalf("%+v: got %+v, %v, and %d items", c, evicted, ok, p.Len())
		}
	}
}

// Whatever the sizes, a user loses an item only to one who then holds less than the loser did.
func TestSizedPoolEvictsOnlyHeavierUsers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const capacity = 100
		p := newSizedPool(capacity)
		owners := map[sizedItem]User{}
		heldBy := func(matches func(User) bool) (total int64) {
			for item, u := range owners {
				if matches(u) {
					total += item.size
				}
			}
			return total
		}
		// share returns what u holds as a rival of other: alone within their group, and otherwise with its group.
		share := func(u, other User) int64 {
			return heldBy(func(o User) bool { return o.Group == u.Group && (o == u || u.Group != other.Group) })
		}
		for id, size := range rapid.SliceOfN(rapid.Int64Range(1, 40), 1, 60).Draw(t, "sizes") {
			u := rapid.SampledFrom([]User{token("a"), token("b"), subject("x"), subject("y")}).Draw(t, "user")
			fits := heldBy(func(User) bool { return true })+size <= capacity
			evicted, ok := p.Add(u, sizedItem{id, size})
			if (fits && !ok) || (len(evicted) > 0) != (ok && !fits) {
				t.Fatalf("got %+v, %v for an item that fits: %v", evicted, ok, fits)
			}
			for _, e := range evicted {
				if owners[e.Item] != e.User || share(e.User, u) <= share(u, e.User)+size {
					t.Fatalf("%v evicted %+v for the size %d from %v", u, e, size, owners)
				}
				delete(owners, e.Item)
			}
			if ok {
				owners[sizedItem{id, size}] = u
			}
			if total := heldBy(func(User) bool { return true }); p.Len() != len(owners) || total > capacity {
				t.Fatalf("the pool has %d of %d items, of size %d", p.Len(), len(owners), total)
			}
		}
	})
}
