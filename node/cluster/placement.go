package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dynamo/internal/slicesx"
	"dynamo/node/model/ring"
)

// A cluster starts with one ring, derived from its initial members. Each later ring has its own
// record, which does not change while the ring is active:
//
//	ring/<number>-<writer>   the membership history from which the ring is built
//	floor                    the oldest active ring; the version is its number
//
// Two rings are active while partitions move, or more if administrators made changes on both sides
// of a network partition. Reads and writes go to the owners in all active rings. Rings are only
// added and the floor only rises, so nodes can receive changes in any order: a node's view may be
// incomplete, but it never contains a ring that others have withdrawn.

// placement is an active ring.
type placement struct {
	// id is the key of the ring's record, or "" for the bootstrap ring.
	id     string
	number uint64
	ring   *ring.Ring
	// history is the input to ring.New.
	history []ring.Member
}

// owners returns the first n nodes of the preference list of p. The slice is shared.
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

// ringEntry is a member in the body of a ring record.
type ringEntry struct {
	ID       string `json:"id"`
	Zone     string `json:"zone"`
	Weight   int    `json:"weight"`
	Joined   uint64 `json:"joined"`
	Left     uint64 `json:"left,omitempty"`
	Inserted bool   `json:"inserted,omitempty"`
}

// ringBody is the body of a ring record. A retired ring has no members.
type ringBody struct {
	Members []ringEntry `json:"members,omitempty"`
}

// floorBody is the body of the floor record, which names the oldest active ring.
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
	wellFormed := ok && strings.HasPrefix(key, kindRing+"/") && len(digits) == 20
	inRange := err == nil && n > 0 && n <= maxVersion
	return n, wellFormed && inRange
}

// ringRecord is a decoded ring record.
type ringRecord struct {
	key     string
	history []ring.Member
}

func (c *decodedRecords) readRing(key string, body []byte) bool {
	var b ringBody
	if _, ok := ringNumber(key); !ok || json.Unmarshal(body, &b) != nil {
		return false
	}
	if len(b.Members) == 0 {
		return true
	}
	r := ringRecord{key: key}
	for _, m := range b.Members {
		r.history = append(r.history, ring.Member(m))
	}
	c.rings = append(c.rings, r)
	return true
}

// setRings builds the active rings, oldest first. It reuses unchanged rings of old, which may be nil.
func (v *View) setRings(c decodedRecords, old *View) error {
	known := make(map[string]placement)
	if old != nil && old.Ring.Q() == v.doc.partitions {
		for _, p := range old.placements {
			known[p.id] = p
		}
	}
	for _, r := range c.rings { // sorted by key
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
		if !ok || !slices.Equal(p.history, v.founders) {
			assigned, err := ring.New(v.doc.partitions, v.founders)
			if err != nil {
				return fmt.Errorf("cluster members: %w", err)
			}
			p = placement{ring: assigned, history: v.founders}
		}
		v.placements = slices.Insert(v.placements, 0, p)
	}
	v.Ring = v.newest().ring
	v.rings = v.nameRings()
	return nil
}

func (v *View) newest() placement { return v.placements[len(v.placements)-1] }

// Rings returns an identifier of the active rings and of all changes of N. Nodes with the same
// identifier agree on the owners of every key.
func (v *View) Rings() string { return v.rings }

func (v *View) nameRings() string {
	ids := make([]string, 0, len(v.placements)+1)
	for _, p := range v.placements {
		ids = append(ids, p.id)
	}
	if n := v.resizeDigest(); n != "" {
		ids = append(ids, n)
	}
	return strings.Join(ids, " ")
}

// Moving reports whether replicas are moving to new owners, because more than one ring, or more
// than one N of a keyspace, is active.
func (v *View) Moving() bool { return len(v.placements) > 1 || v.resizing }

// Resizing reports whether the N of any keyspace is changing.
func (v *View) Resizing() bool { return v.resizing }

// isMoving reports whether the keys of a keyspace may have several sets of owners.
func (v *View) isMoving(ks Keyspace) bool { return len(v.placements) > 1 || ks.Resizing() }

// PreferenceList returns the nodes to contact for keys of p, in order, and the number of owners at
// the start of the list. While replicas are moving, these are the owners for every active ring and
// N, oldest ring first. The slice is shared.
func (v *View) PreferenceList(p ring.Partition, ks Keyspace) (list []string, owners int) {
	newest := v.Ring.PreferenceList(p)
	if !v.isMoving(ks) {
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

// Owners returns the nodes that should store the keys of p. The slice is shared.
func (v *View) Owners(p ring.Partition, ks Keyspace) []string {
	if !v.isMoving(ks) {
		return v.newest().owners(p, ks.N)
	}
	maxN := ks.maxN()
	var list []string
	for _, l := range v.placements {
		list = appendNew(list, l.owners(p, maxN))
	}
	return list
}

// Quorum is a set of owners in which a request must reach R or W.
type Quorum struct {
	Owners []string
	Copies
}

// Quorums returns the owner sets of p in each of which a request needs a quorum, or nil if there is
// only one. The owners in the first set have all data.
func (v *View) Quorums(p ring.Partition, ks Keyspace) []Quorum {
	if !v.isMoving(ks) {
		return nil
	}
	var out []Quorum
	for _, l := range v.placements {
		for _, n := range ks.activeCopies() {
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
	copies := ks.activeCopies()[0]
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

// Placed reports whether a node owns partitions in any active ring.
func (v *View) Placed(id string) bool {
	return slices.ContainsFunc(v.placements, func(p placement) bool { return p.ring.Tokens(id) > 0 })
}

// MovingMembers returns the current and former members whose entries differ between the active rings.
func (v *View) MovingMembers() []Member {
	return slicesx.Filter(slices.Concat(v.Members, v.Former), func(m Member) bool {
		newest, _ := v.newest().entry(m.ID)
		return slices.ContainsFunc(v.placements, func(l placement) bool {
			entry, _ := l.entry(m.ID)
			return entry != newest
		})
	})
}

// Holders returns the members that may store data: all except joining members without partitions.
func (v *View) Holders() []Member {
	if !slices.ContainsFunc(v.Members, func(m Member) bool { return m.Status == Joining }) {
		return v.Members
	}
	return slicesx.Without(v.Members, func(m Member) bool { return m.Status == Joining && !v.Placed(m.ID) })
}

// Previous returns the oldest active ring. It equals Ring unless partitions are moving.
func (v *View) Previous() *ring.Ring { return v.placements[0].ring }
