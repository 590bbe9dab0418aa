package coordinator

import "slices"

// A disk that was stopped uncleanly writes on as a new actor. A node that is killed and started again and again, as by a service manager,
// would so fill the contexts of the keys that are written meanwhile. Another primary has such a write to make instead, which needs no
// new actor there.

// formerLives is how many actors of former lives a disk may leave in a context before others are asked to write.
const formerLives = 3

// steadier returns the primaries that should write a key in place of this node, if there are any: first those whose present life has written
// it already, otherwise those that have left less in its context.
func (c *Coordinator) preferredWriters(p plan) []string {
	if !c.s.Restarted() || p.sets != nil {
		return nil
	}
	seen := c.s.Local.FormerLives(p.target, formerLives)
	if seen == nil {
		return nil
	}
	lives, writing := make(map[string]int), make(map[string]bool)
	for _, s := range seen {
		node := p.view.OwnerOf(s.Actor.Node)
		lives[node]++
		writing[node] = writing[node] || s.Actor.Incarnation == p.view.Incarnation(s.Actor.Node)
	}
	others := slices.DeleteFunc(without(p.primaries(), c.s.Self), func(id string) bool {
		return !c.s.Members.Reachable(id) || lives[id] >= formerLives && !writing[id]
	})
	if slices.ContainsFunc(others, func(id string) bool { return writing[id] }) {
		others = slices.DeleteFunc(others, func(id string) bool { return !writing[id] })
	}
	return others
}
