package coordinator

import (
	"slices"

	"dynamo/internal/slicesx"
)

// maxOldActors is the number of actors from earlier incarnations that a node may leave in a context
// before it forwards writes.
const maxOldActors = 3

// limitsOldActors reports whether maxOldActors applies to the write.
func (w *write) limitsOldActors() bool { return w.c.settings.Restarted() && !w.Plan.IsMoving() }

// preferredWriters returns the primaries, if any, that should write a key instead of this node:
// those whose current incarnation has already written it, or else those with few old actors.
func (w *write) preferredWriters() []string {
	c, p := w.c, &w.Plan
	if !w.limitsOldActors() {
		return nil
	}
	seen := c.settings.Local.OldIncarnations(p.Target, maxOldActors)
	if seen == nil {
		return nil
	}
	// For each node: its actors in the key's context, and whether its current incarnation is one of them.
	actors := make(map[string]int)
	writing := make(map[string]bool)
	for _, s := range seen {
		node := p.View.OwnerOf(s.Actor.Node)
		actors[node]++
		writing[node] = writing[node] || s.Actor.Incarnation == p.View.Incarnation(s.Actor.Node)
	}
	others := slices.DeleteFunc(slicesx.Except(p.Primaries(), c.settings.Self), func(id string) bool {
		return !c.settings.Members.Reachable(id) || (actors[id] >= maxOldActors && !writing[id])
	})
	if slices.ContainsFunc(others, func(id string) bool { return writing[id] }) {
		others = slices.DeleteFunc(others, func(id string) bool { return !writing[id] })
	}
	return others
}
