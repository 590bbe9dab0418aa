package causal

import "slices"

// Basis is the set of writes that a client has seen: a context and additional single dots.
//
// A read returns all siblings, so its basis is the whole context. The response to a plain write
// must not cover siblings that the writer never saw, but a version vector cannot include an actor's
// second write without the first. The write's own dot therefore stays in Dots until the client has
// seen all earlier dots of that actor.
type Basis struct {
	Context Context
	Dots    Dots
}

// maxSingleDotRanges limits the ranges in Basis.Dots that a token keeps after their versions have
// been superseded. Such dots are only needed to find ancestors; see [Basis.After].
const maxSingleDotRanges = 64

// IsZero reports whether nothing has been seen: a blind write.
func (b Basis) IsZero() bool { return len(b.Context) == 0 && len(b.Dots) == 0 }

// All returns all dots that have been seen.
func (b Basis) All() Dots { return b.Context.dots().Union(b.Dots) }

// ContainsDots reports whether the context of o contains all of b.Dots.
func (o Object) ContainsDots(b Basis) bool { return b.Dots.SeenBy(o.Context) }

// Covers reports whether b has seen every live dot of o.
func (b Basis) Covers(o Object) bool {
	for _, v := range o.Versions {
		if !v.Live.Unseen(b.Context).Minus(b.Dots).Empty() {
			return false
		}
	}
	return true
}

// After returns the basis of a client that had seen b and then wrote d, which produced o.
//
// d is added to the context only if it is its actor's next dot and b has no single dots. Single
// dots stay until the client reads again, even though d has superseded them, because the next
// version needs them to find its ancestors. Beyond maxSingleDotRanges, only the dots that o has not
// seen are kept.
func (b Basis) After(d Dot, o Object) Basis {
	singles := b.Dots
	if len(singles) > maxSingleDotRanges {
		singles = singles.Unseen(o.Context)
	}
	if len(singles) == 0 && b.Context.Counter(d.Actor)+1 == d.Counter {
		return Basis{Context: b.Context.With(d)}
	}
	return Basis{Context: b.Context, Dots: singles.Union(DotsOf(d))}
}

// Basis returns the basis of a reader of o: its context, plus the dots in its versions' histories
// that have not reached this replica.
func (o Object) Basis() Basis {
	b := Basis{Context: o.Context}
	for i := range o.Versions {
		if h := o.Versions[i].History; h != nil {
			b.Dots = b.Dots.Union(h.Seen.dotsNotIn(o.Context))
		}
	}
	return b
}

// normal returns the canonical form of b: dots that directly follow their actor's counter in
// b.Context are moved from b.Dots into the context.
func (b Basis) normal() Basis {
	var singles Dots
	ctx := b.Context
	for _, r := range b.Dots.Unseen(b.Context) {
		if r.From == ctx.Counter(r.Actor)+1 {
			ctx = ctx.With(Dot{r.Actor, r.To})
		} else {
			singles = append(singles, r)
		}
	}
	return Basis{ctx, singles}
}

func (b Basis) equal(c Basis) bool {
	return b.Context.Equal(c.Context) && b.Dots.Compare(c.Dots) == 0
}

// join returns the union of b and c.
func (b Basis) join(c Basis) Basis {
	return Basis{b.Context.Join(c.Context), b.Dots.Union(c.Dots)}.normal()
}

// seesDots reports whether b has seen all of d.
func (b Basis) seesDots(d Dots) bool { return d.Unseen(b.Context).SubsetOf(b.Dots) }

// dotsNotIn returns the dots of b that are not in c.
func (b Basis) dotsNotIn(c Context) Dots {
	out := b.Dots.Unseen(c)
	for _, s := range b.Context {
		if n := c.Counter(s.Actor); n < s.Counter {
			out = out.Union(Dots{{s.Actor, n + 1, s.Counter}})
		}
	}
	return out
}

// before removes a version's own label from its history b.
func (b Basis) before(label Dots) Basis {
	var ctx Context
	for _, s := range b.Context {
		for _, r := range label {
			if r.Actor == s.Actor && r.From <= s.Counter && s.Counter <= r.To {
				s.Counter = r.From - 1
			}
		}
		if s.Counter > 0 {
			ctx = append(ctx, s)
		}
	}
	return Basis{ctx, b.Dots.Minus(label)}
}

// without removes all dots of the given actors.
func (b Basis) without(gone []Actor) Basis {
	return Basis{
		slices.DeleteFunc(slices.Clone(b.Context), func(s Seen) bool { return slices.Contains(gone, s.Actor) }),
		slices.DeleteFunc(slices.Clone(b.Dots), func(r Range) bool { return slices.Contains(gone, r.Actor) }),
	}
}

// count returns the number of writes in b.
func (b Basis) count() (n uint64) {
	for _, s := range b.Context {
		n += s.Counter
	}
	return n + b.Dots.Count()
}
