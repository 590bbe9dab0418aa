package replay

import (
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// wrongTag is the tag of an incident's wrong resolver. That of the right one is zero.
var wrongTag = causal.ResolverTag{1}

func newDocumentIncident(t *testing.T, seed uint64) *documentIncident {
	return &documentIncident{incident: newIncident(t, seed)}
}

// documentIncident is an incident that knows the tag of its active resolver.
type documentIncident struct {
	*incident
	tag causal.ResolverTag
}

func (c *documentIncident) breakResolver() {
	c.activate(c.wrong)
	c.tag = wrongTag
}

func (c *documentIncident) rollBack() {
	c.activate(c.right)
	c.tag = causal.ResolverTag{}
}

// document returns the operation for a change document. The resolver that is active when it runs merges it.
func (c *documentIncident) document(base, value []byte) Operation {
	c.clock++
	doc := &causal.Document{Base: causal.Value{Bytes: base}, Value: causal.Value{Bytes: value, TimeMs: c.clock}}
	return Operation{
		Key: causal.OperationKey{Client: 1, Number: c.clock}, Idempotent: true, TimeMs: c.clock, Document: doc,
		Apply: func(current causal.Value) (causal.Value, error) {
			doc.Resolver = c.tag
			return c.replayer(0).rebase(State{Value: current}, doc.Base, doc.Value)
		},
	}
}

// mixedTraffic is like traffic, but a third of the changes are change documents.
func (c *documentIncident) mixedTraffic(n int) {
	for range n / 3 {
		if h, err := c.tryRead(c.rand.IntN(3)); err == nil {
			value := increment(h.value, len(c.counterOf))
			if c.rand.IntN(2) == 0 {
				value[0] = byte(c.rand.IntN(256))
			}
			op := c.document(h.value, value)
			c.queue(op.Key.WriteID(), request{operation: &op})
		}
		c.traffic(2)
	}
}

func TestRedoLeavesHealthyDocumentsAlone(t *testing.T) {
	for seed := range *redoSeeds {
		c := newDocumentIncident(t, seed)
		c.mixedTraffic(60)
		c.drain()
		if out, needed, err := c.correct(0); err != nil || needed || out.UnknownBases > 0 {
			t.Errorf("seed %d: changed: %v, unknown bases: %d, error: %v", seed, needed, out.UnknownBases, err)
		}
	}
}

func TestRedoRestoresEveryDocument(t *testing.T) {
	for seed := range *redoSeeds {
		c := newDocumentIncident(t, seed)
		c.breakResolver()
		c.mixedTraffic(40)
		c.rollBack()
		c.mixedTraffic(10)
		c.heal()
		_, _, _ = c.correct(1)
		c.mixedTraffic(10)
		for pass, needed := 0, true; needed; pass++ {
			c.drain()
			var out Redone
			var err error
			if out, needed, err = c.correct(0); err != nil || pass == 3 || out.UnknownBases > 0 {
				t.Fatalf("seed %d, pass %d: unknown bases: %d, error: %v", seed, pass, out.UnknownBases, err)
			}
		}
		if n := c.wrongCounters(c.read(0).value); n > 0 {
			t.Errorf("seed %d: %d changes do not count once", seed, n)
		}
	}
}

// Two tills add 2 and 3 to 10. The second document needs a merge, which the wrong resolver makes.
func TestRedoOfOneDocument(t *testing.T) {
	loseDocuments := func(c *documentIncident) {
		for _, d := range causal.DocumentDots(c.objects[0].All()).List(10) {
			delete(c.log.versions, d)
		}
	}
	for name, test := range map[string]struct {
		prepare      func(*Operation)
		afterwards   func(*documentIncident)
		count        byte
		unknownBases int
		err          error
	}{
		"logged": {count: 15},
		"no change, no idempotency key": {count: 13, prepare: func(op *Operation) {
			op.Idempotent, op.Document.Value.Bytes[1] = false, 11
		}},
		"merged into an expired value": {count: 13, prepare: func(op *Operation) {
			op.Document.FoundExpired = true
		}},
		"lost": {afterwards: loseDocuments, count: 13, unknownBases: 1},
		"on an unreachable node": {err: fork.ErrMissing, afterwards: func(c *documentIncident) {
			loseDocuments(c)
			c.log.incomplete = true
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newDocumentIncident(t, 0)
			c.put(0, c.read(0), 0, 10)
			c.breakResolver()
			assert.OK(t, c.update(0, c.document([]byte{0, 10}, []byte{0, 12})))
			second := c.document([]byte{0, 10}, []byte{0, 13})
			if test.prepare != nil {
				test.prepare(&second)
			}
			assert.OK(t, c.update(0, second))
			c.rollBack()
			if test.afterwards != nil {
				test.afterwards(c)
			}
			out, _, err := c.correct(0)
			if test.err != nil {
				wantError(t, err, test.err)
			} else if err != nil || out.UnknownBases != test.unknownBases || !slices.Equal(out.Value.Bytes, []byte{0, test.count}) {
				t.Errorf("got %v with %d unknown bases and the error %v", out.Value.Bytes, out.UnknownBases, err)
			}
		})
	}
}
