package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dynamo/node/ring"
)

// Which rings are in force. A cluster begins with one, which follows from its members at birth. Every later one is a record
// of its own that is never rewritten, and a floor says which is the oldest in force:
//
//	ring/<number>-<writer>   the membership history that the ring follows from
//	floor                    the oldest ring in force; the version is its number
//
// While partitions move, two rings are in force, or more when administrators acted on both sides of a cut: writes go to
// the owners by all of them, and reads ask all. Rings are only ever added, and the floor only rises, so nodes
// may hear of changes in any order; what a node knows is at worst too little, never a ring that others have given up for another.

// placement is one ring in force.
type placement struct {
	// id is the key of the ring's record, "" for the ring of the birth.
	id     string
	number uint64
	ring   *ring.Ring
	// history is what the ring was built from.
	history []ring.Member
}

// owners are the first n nodes of the preference list of p. The slice is shared.
func (l placement) owners(p ring.Partition, n int) []string {
	list := l.ring.PreferenceList(p)
	return list[:min(n, len(list))]
}

// entry returns the zone and weight with which a member is on the ring.
func (l placement) entry(id string) (ring.Member, bool) {
	for _, h := range l.history {
		if h.ID == id && h.Left == 0 {
			return h, true
		}
	}
	return ring.Member{}, false
}

// placed is a member in the body of a ring record.
type placed struct {
	ID     string `json:"id"`
	Zone   string `json:"zone"`
	Weight int    `json:"weight"`
	Joined uint64 `json:"joined"`
	Left   uint64 `json:"left,omitempty"`
}

// ringBody is the body of a ring record. One without members was given up.
type ringBody struct {
	Members []placed `json:"members,omitempty"`
}

// floorBody is the body of the floor.
type floorBody struct {
	Ring string `json:"ring"`
}

func ringKey(number uint64, writer string) string {
	return fmt.Sprintf("%s/%020d-%s", kindRing, number, writer)
}

// ringNumber is the inverse of ringKey.
func ringNumber(key string) (uint64, bool) {
	digits, _, ok := strings.Cut(strings.TrimPrefix(key, kindRing+"/"), "-")
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, ok && err == nil && n > 0 && n <= maxVersion && strings.HasPrefix(key, kindRing+"/") && len(digits) == 20
}

// recorded is a ring record that was read.
type recorded struct {
	key     string
	history []ring.Member
}

func (c *contents) readRing(key string, body []byte) bool {
	var b ringBody
	if _, ok := ringNumber(key); !ok || json.Unmarshal(body, &b) != nil {
		return false
	}
	if len(b.Members) == 0 {
		return true
	}
	r := recorded{key: key}
	for _, m := range b.Members {
		r.history = append(r.history, ring.Member{ID: m.ID, Zone: m.Zone, Weight: m.Weight, Joined: m.Joined, Left: m.Left})
	}
	c.rings = append(c.rings, r)
	return true
}

// setRings works out the rings in force, the oldest first. It takes those of old, which may be nil, that are the same.
func (v *View) setRings(c contents, old *View) error {
	known := make(map[string]placement)
	if old != nil && old.Ring.Q() == v.doc.partitions {
		for _, p := range old.placements {
			known[p.id] = p
		}
	}
	for _, r := range c.rings { // in order of their keys
		if r.key < c.floor {
			continue
		}
		p, ok := known[r.key]
		if !ok {
			assigned, err := ring.New(v.doc.partitions, r.history)
			if err != nil {
				v.unreadable = append(v.unreadable, r.key)
				continue
			}
			p = placement{id: r.key, ring: assigned, history: r.history}
			p.number, _ = ringNumber(r.key)
		}
		v.placements = append(v.placements, p)
	}
	if c.floor == "" || len(v.placements) == 0 {
		p, ok := known[""]
		if !ok || !slices.Equal(p.history, v.born) {
			assigned, err := ring.New(v.doc.partitions, v.born)
			if err != nil {
				return fmt.Errorf("cluster members: %w", err)
			}
			p = placement{ring: assigned, history: v.born}
		}
		v.placements = slices.Insert(v.placements, 0, p)
	}
	v.Ring = v.newest().ring
	v.rings = v.nameRings()
	return nil
}

func (v *View) newest() placement { return v.placements[len(v.placements)-1] }

// Rings names the rings in force, and each N that has changed. Nodes for which it is the same agree on who owns what.
func (v *View) Rings() string { return v.rings }

func (v *View) nameRings() string {
	ids := make([]string, 0, len(v.placements)+1)
	for _, p := range v.placements {
		ids = append(ids, p.id)
	}
	if n := v.numbers(); n != "" {
		ids = append(ids, n)
	}
	return strings.Join(ids, " ")
}

// Moving reports whether copies are on their way to new owners: several rings are in force, or several N of a keyspace.
func (v *View) Moving() bool { return len(v.placements) > 1 || v.resizing }

// Resizing reports whether N of some keyspace changes.
func (v *View) Resizing() bool { return v.resizing }

// moves reports whether the keys of a keyspace may have several sets of owners.
func (v *View) moves(ks Keyspace) bool { return len(v.placements) > 1 || ks.Resizing() }

// PreferenceList returns all nodes that are asked for keys of p, in order, and how many of them ought to hold copies: the
// first N of the ring, and, while copies move, those by every ring and every N in force, the oldest ring first. The slice is shared.
func (v *View) PreferenceList(p ring.Partition, ks Keyspace) (list []string, owners int) {
	newest := v.Ring.PreferenceList(p)
	if !v.moves(ks) {
		return newest, min(ks.N, len(newest))
	}
	list = v.Owners(p, ks)
	owners = len(list)
	list = appendNew(list, newest)
	for _, l := range v.placements {
		list = appendNew(list, l.ring.PreferenceList(p))
	}
	return list, owners
}

// Owners are the nodes that ought to hold a copy of the keys of p. The slice is shared.
func (v *View) Owners(p ring.Partition, ks Keyspace) []string {
	if !v.moves(ks) {
		return v.newest().owners(p, ks.N)
	}
	most := ks.most()
	var list []string
	for _, l := range v.placements {
		list = appendNew(list, l.owners(p, most))
	}
	return list
}

// Quorum is a set of owners among which a request wants its quorum.
type Quorum struct {
	Owners []string
	Copies
}

// Quorums returns the sets of owners of p in each of which a quorum is wanted: nil for the one set that there is unless
// copies of it are moving. The owners of the first set have all data.
func (v *View) Quorums(p ring.Partition, ks Keyspace) []Quorum {
	if !v.moves(ks) {
		return nil
	}
	var out []Quorum
	for _, l := range v.placements {
		for _, n := range ks.inForce() {
			set := slices.Sorted(slices.Values(l.owners(p, n.N)))
			if !slices.ContainsFunc(out, func(o Quorum) bool { return o.Copies == n && slices.Equal(o.Owners, set) }) {
				out = append(out, Quorum{set, n})
			}
		}
	}
	if len(out) == 1 {
		return nil
	}
	return out
}

// Established returns the owners of p before all unfinished changes of the ring and of N. Other
// owners are still being filled. The slice is shared.
func (v *View) Established(p ring.Partition, ks Keyspace) Quorum {
	copies := ks.inForce()[0]
	return Quorum{v.placements[0].owners(p, copies.N), copies}
}

func appendNew(list, more []string) []string {
	for _, id := range more {
		if !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// Placed reports whether a ring in force has that node.
func (v *View) Placed(id string) bool {
	return slices.ContainsFunc(v.placements, func(p placement) bool { return p.ring.Tokens(id) > 0 })
}

// Holders are the members that may hold copies: all but those that wait to be given some.
func (v *View) Holders() []Member {
	if !slices.ContainsFunc(v.Members, func(m Member) bool { return m.Status == Joining }) {
		return v.Members
	}
	return slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool { return m.Status == Joining && !v.Placed(m.ID) })
}

// Previous is the oldest ring in force, from which partitions move to Ring; the same one if they do not.
func (v *View) Previous() *ring.Ring { return v.placements[0].ring }
