package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/testenv"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/plugins/js"
)

// polls is a keyspace for a merge3 script without samples. Its methods use one key.
type polls struct{ *Harness }

func simulatePolls(t *testing.T, test func(p polls)) { simulatePollsWithLawRounds(t, 1, test) }

func simulatePollsWithLawRounds(t *testing.T, rounds int, test func(p polls)) {
	if _, err := js.Engine(); err != nil {
		t.Skip("SKIPPED: ", err)
	}
	ks := keyspace("polls", config.PolicySiblings)
	ks.AutoAncestors = true
	o := newOptions(3, 1, ks)
	o.JavaScript = js.Engine
	o.LawRounds = rounds
	fastGC(&o.Config.Limits)
	simulate(t, o, func(_ *testing.T, h *Harness) {
		h.ContentType = "application/json"
		test(polls{h})
	})
}

func (p polls) upload() error {
	const script = "export const merge3 = (base = 0, older, newer) => older + newer - base"
	_, err := p.Node("n1").Resolvers().Upload(p.Ctx, "polls", schema.Upload{Module: []byte(script), Media: "text/javascript"})
	return err
}

func (p polls) change(c schema.KeyspaceChange) error {
	_, _, err := p.Node("n1").Keyspaces().PutKeyspace(p.Ctx, "polls", c)
	return err
}

func (p polls) put(via, token string, votes int) string {
	p.Wait(10 * time.Millisecond) // gives each write its own time
	return p.Put(Call{Via: via, Keyspace: "polls", Key: "k", Value: fmt.Sprint(votes), Token: token, Options: coordinator.Options{R: 1, W: 1}})
}

// expect checks the value and its mark once the replicas are equal, and returns the context.
func (p polls) expect(votes, mark string) string {
	p.Helper()
	p.Expect("polls", "k", votes)
	read := p.Get(Call{Via: "n2", Keyspace: "polls", Key: "k"})
	if read.Inexact != mark {
		p.Errorf("%s has the mark %q, want %q", votes, read.Inexact, mark)
	}
	return read.Token
}

func TestMerge3NeedsNoSamples(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.Must(p.upload())
		p.put("n1", "", 10)
		first, second := p.expect("10", ""), p.expect("10", "")
		p.put("n1", first, 12)
		p.put("n2", second, 13)
		p.expect("15", "")

		p.Put(Call{Via: "n1", Keyspace: "polls", Key: "other", Value: "1"})
		p.Until(time.Minute, "the stored values are checked", func() bool {
			status, err := p.Node("n1").Resolvers().Status("polls")
			return err == nil && status.Active.Check.Outcome != schema.OutcomeUntested
		})
		p.expect("15", "")
	})
}

func TestMerge3NeedsAncestors(t *testing.T) {
	simulatePolls(t, func(p polls) {
		refused := func(what string, err error, code problem.Code) {
			if !isCode(err, code) || !strings.Contains(err.Error(), "needs ancestors") {
				p.Errorf("%s: got %v, want %s", what, err, code)
			}
		}
		p.Must(p.upload())
		refused("switch ancestors off", p.change(schema.KeyspaceChange{Ancestors: new(false)}), problem.Conflict)

		p.Must(p.change(schema.KeyspaceChange{Ancestors: new(false), Conflict: new("siblings")}))
		refused("use the resolver again", p.change(schema.KeyspaceChange{Conflict: new("resolver")}), problem.Conflict)
		refused("upload", p.upload(), problem.ResolverInvalid)
		_, err := p.Node("n1").Resolvers().Rollback(p.Ctx, "polls", 1, "")
		refused("rollback", err, problem.ResolverInvalid)

		p.Must(p.change(schema.KeyspaceChange{Ancestors: new(true)}))
		p.Must(p.upload())
	})
}

// No writer knows that a value will lose, so background work must not remove the mark before a client writes.
func TestMerge3MarksMergesWithoutAncestor(t *testing.T) {
	t.Run("siblings from before the upload", func(t *testing.T) {
		simulatePolls(t, func(p polls) {
			p.put("n1", "", 7)
			p.put("n2", "", 5)
			p.Must(p.upload())
			p.Expect("polls", "k", "5", "7")
			p.Wait(2 * time.Minute)
			p.Expect("polls", "k", "5", "7")
			p.put("n1", p.Get(Call{Via: "n1", Keyspace: "polls", Key: "k"}).Token, 12)
			p.expect("12", "")
		})
	})
}

func TestMerge3AddsUpCreations(t *testing.T) {
	for _, changes := range testenv.Sample(2, []int{0, 40}) {
		t.Run(fmt.Sprintf("created on both sides, with %d changes", changes), func(t *testing.T) {
			simulatePolls(t, func(p polls) {
				p.Must(p.upload())
				p.Put(Call{Via: "n1", Keyspace: "polls", Key: "other", Value: "1", Options: writeAll()}) // activates the storage format
				p.Cut([]string{"n1"}, []string{"n2", "n3"})
				p.Wait(10 * time.Second)
				for i, via := range []string{"n1", "n2"} {
					var token string
					for change := range changes + 1 {
						token = p.put(via, token, 200-100*i+change)
					}
				}
				want := fmt.Sprint(200 + 100 + 2*changes)
				p.expect(want, "")
				p.Wait(2 * time.Minute) // the version log expires
				p.expect(want, "")
				p.put("n1", p.Get(Call{Via: "n1", Keyspace: "polls", Key: "k"}).Token, 7)
				p.expect("7", "")
			})
		})
	}
}

// The samples do not show that this script drops unknown fields of owner.
func TestMerge3DoesNotLoseData(t *testing.T) {
	const (
		script = `const poll = (votes, { id }) => ({ owner: { id }, votes })
			export const merge3 = (base = { votes: 0 }, older, newer) => poll(older.votes + newer.votes - base.votes, newer.owner)
			export const update = (doc = poll(0, { id: 1 }), add) => poll(doc.votes + add, doc.owner)
			export const samples = [1, 2, 5].map(votes => poll(votes, { id: 1 }))
			export const operations = [1, 2]`
		known   = `{"owner":{"id":1},"votes":%d}`
		unknown = `{"owner":{"id":1,"name":"ann"},"votes":%d}`
	)
	simulatePolls(t, func(p polls) {
		_, err := p.Node("n1").Resolvers().Upload(p.Ctx, "polls", schema.Upload{Module: []byte(script), Media: "text/javascript"})
		p.Must(err)
		call := func(key, format string, votes int, token string) Call {
			return Call{Via: "n1", Keyspace: "polls", Key: key, Value: fmt.Sprintf(format, votes), Token: token, Options: writeAll()}
		}
		for _, c := range []struct{ key, format, code string }{{"unknown", unknown, conflict.CodeUnlawful}, {"known", known, ""}} {
			first := call(c.key, c.format, 10, "")
			p.Put(first)
			for i, token := range []string{p.Get(first).Token, p.Get(first).Token} {
				p.Put(call(c.key, c.format, 11+i, token))
			}
			if read := p.Get(first); read.ResolverError != c.code {
				p.Errorf("%s fields: got the code %q, want %q", c.key, read.ResolverError, c.code)
			}
		}
		p.Expect("polls", "known", fmt.Sprintf(known, 13))

		refused := func(err error, code problem.Code) {
			if !isCode(err, code) || !strings.Contains(err.Error(), "owner.name") {
				p.Errorf("got %v, want %s with the field", err, code)
			}
		}
		p.Put(call("single", unknown, 1, ""))
		_, err = p.TryWrite("n1", coordinator.WriteRequest{
			Keyspace: "polls", Key: []byte("single"), Operation: true, Value: causal.Value{Bytes: []byte("1"), ContentType: p.ContentType},
		})
		refused(err, problem.OperationRefused)

		p.Must(p.change(schema.KeyspaceChange{Strict: new(true)}))
		_, err = p.TryPut(call("new", unknown, 1, ""))
		refused(err, problem.ValueRefused)
		p.Put(call("new", known, 1, ""))
	})
}
