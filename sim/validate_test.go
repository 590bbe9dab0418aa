package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"dynamo/internal/testenv"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

const (
	uncheckedStock = `export const merge3 = (base = { stock: 0 }, a, b) => ({ ...b, stock: a.stock + b.stock - base.stock })
		export const update = (doc = { stock: 0 }, n) => ({ ...doc, stock: doc.stock + n })
		export const samples = [{ stock: 1 }, { stock: 3 }, { stock: 40 }]
		`
	validateStock = `merge3.validate = ({ stock }) => { if (!Number.isInteger(stock) || stock < 0) throw new Error('invalid stock') }
		`
)

func stock(n any) string { return fmt.Sprintf(`{"stock":%v}`, n) }

func stockMark(n int) string {
	if n < 0 {
		return replay.InexactInvalid
	}
	return ""
}

func stockCall(via, key string) Call {
	return Call{Via: via, Keyspace: "polls", Key: key, Options: coordinator.Options{R: 1, W: 1}}
}

func (p polls) uploadStrict(script string) {
	p.Helper()
	p.Wait(time.Second)
	p.uploadScript(script)
	p.Must(p.change(schema.KeyspaceChange{Strict: new(true)}))
	p.Wait(time.Second)
}

// writeStocks lets one client for each stock read the key. Then they write in turn.
func (p polls) writeStocks(via, key string, stocks ...int) {
	p.Helper()
	var writes []Call
	for _, n := range stocks {
		write := stockCall(via, key)
		write.Value, write.Token = stock(n), p.Get(write).Token
		writes = append(writes, write)
	}
	for _, write := range writes {
		p.Put(write)
		p.Wait(100 * time.Millisecond)
	}
}

func (p polls) addStock(via, key string, n int) (mark string) {
	p.Helper()
	resp, err := p.TryWrite(via, coordinator.WriteRequest{
		Keyspace: "polls", Key: []byte(key), Options: coordinator.Options{R: 1, W: 1}, Operation: true,
		Value: causal.Value{Bytes: fmt.Append(nil, n), ContentType: p.ContentType},
	})
	p.Must(err)
	p.Wait(100 * time.Millisecond)
	return resp.Inexact
}

func (p polls) expectStock(key string, n int) {
	p.Helper()
	p.Expect("polls", key, stock(n))
	if got := p.Get(stockCall("n2", key)).Inexact; got != stockMark(n) {
		p.Errorf("%s: the stock %d has the mark %q", key, n, got)
	}
}

func (p polls) expectUnmerged(key, code string) {
	p.Helper()
	p.Converge()
	if got := p.Get(stockCall("n2", key)); got.ResolverError != code {
		p.Errorf("%s: got the code %q and the value %v, want %q", key, got.ResolverError, got.Value, code)
	}
}

func TestValidWritesAlwaysMerge(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadStrict(uncheckedStock + validateStock)
		for _, c := range []struct {
			rounds [][]int
			want   int
		}{
			{[][]int{{1}, {11, 0, 0}}, 9},
			{[][]int{{1}, {0, 0, 11}}, 9},
			{[][]int{{1}, {0, 0, 0}}, -2},
			{[][]int{{1}, {0, 0}, {9, 4}}, 14},
			{[][]int{{1}, make([]int, 40), {0, 1, 2}}, 81},
		} {
			key := fmt.Sprint(c.rounds)
			for _, stocks := range c.rounds {
				p.writeStocks("n1", key, stocks...)
			}
			p.expectStock(key, c.want)
		}
		status, err := p.Node("n1").Resolvers().Status("polls")
		p.Must(err)
		if status.Failures != 0 {
			p.Errorf("the resolver has %d failures, want none", status.Failures)
		}
	})
}

func TestInvalidResultMergesLater(t *testing.T) {
	for name, between := range map[string]func(polls){
		"after an upload":          func(p polls) { p.uploadStrict(uncheckedStock + validateStock + "// version 2") },
		"after garbage collection": func(p polls) { p.Wait(5 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			simulatePolls(t, func(p polls) {
				p.uploadStrict(uncheckedStock + validateStock)
				p.race("siblings", stock(2), stock(0), stock(0))
				p.race("checkpoint", stock(1), stock(0), stock(0), stock(0))
				p.addStock("n1", "operation", -2)
				between(p)
				for _, key := range []string{"siblings", "checkpoint", "operation"} {
					p.writeStocks("n1", key, 3, 4)
					p.expectStock(key, 9)
				}
			})
		})
	}
}

func TestInvalidResultOfOperationIsMarked(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadStrict(uncheckedStock + validateStock)
		total := 0
		for _, n := range []int{1, -2, -1, 5, -4} {
			total += n
			if got := p.addStock("n1", "k", n); got != stockMark(total) {
				p.Errorf("the operation that leaves %d has the mark %q", total, got)
			}
			p.expectStock("k", total)
		}
	})
}

// Both sides of a network partition change stocks that are often negative.
func TestInvalidResultsMergeAfterPartition(t *testing.T) {
	seed := testenv.FirstSeed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	simulatePolls(t, func(p polls) {
		p.uploadStrict(uncheckedStock + validateStock)
		for round := range testenv.Size(2, 10) {
			key, total := fmt.Sprint(seed, "-", round), 2
			p.race(key, stock(total))
			p.Cut([]string{"n1", "n2"}, []string{"n3"})
			p.Wait(5 * time.Second)
			for _, via := range []string{"n1", "n3"} {
				seen := 2
				for range 1 + random.IntN(6) {
					if random.IntN(2) == 0 {
						n := random.IntN(9) - 5
						p.addStock(via, key, n)
						seen += n
						continue
					}
					a, b, c := random.IntN(3), random.IntN(3), random.IntN(3)
					p.writeStocks(via, key, a, b, c)
					seen = a + b + c - 2*seen
				}
				total += seen - 2
			}
			p.expectStock(key, total)
		}
	})
}

// merge3 would turn the text "5" into a number that looks valid.
func TestInvalidWriteNeverReachesMerge3(t *testing.T) {
	for _, age := range []time.Duration{0, 5 * time.Minute} {
		simulatePolls(t, func(p polls) {
			p.uploadScript(uncheckedStock)
			p.race("base", stock(`"5"`))
			p.race("old operation", stock(`"5"`))
			p.addStock("n1", "old operation", 1)
			p.race("new operation", stock(`"5"`))
			p.race("copy in a merge", stock(1), stock(1), stock(` "5"`), stock(1))
			p.race("corrected", stock(`"5"`))
			p.Wait(age)
			p.uploadScript(uncheckedStock + validateStock)
			p.Must(p.change(schema.KeyspaceChange{Strict: new(true)}))
			p.addStock("n1", "new operation", 1)
			for _, key := range []string{"base", "old operation", "new operation", "copy in a merge"} {
				p.writeStocks("n1", key, 60, 70)
				p.expectUnmerged(key, "guest_error")
			}
			p.writeStocks("n1", "corrected", 1)
			p.writeStocks("n1", "corrected", 0, 0, 11)
			p.expectStock("corrected", 9)
		})
	}
}

func TestLossIsFoundInInvalidResult(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadStrict(`export const merge3 = (base = { stock: 0 }, a, b) => ({ stock: a.stock + b.stock - base.stock, shelf: { row: 1 } })
			export const update = (doc, n) => ({ stock: doc.stock + n, shelf: { row: 1, note: 'fragile' } })
			` + validateStock)
		write := p.race("k", `{"stock":1,"shelf":{"row":1}}`)
		write.Value, write.Token = `{"stock":9,"shelf":{"row":1}}`, p.Get(write).Token
		p.addStock("n1", "k", -5)
		p.Put(write)
		p.expectUnmerged("k", conflict.CodeUnlawful)
	})
}

func TestValidateIsCalledInEveryKeyspace(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadScript(uncheckedStock + validateStock)
		for _, via := range p.IDs {
			req := coordinator.WriteRequest{Keyspace: "polls", Key: []byte("k"), Value: causal.Value{Bytes: []byte(stock(-1))}}
			if _, err := p.TryWrite(via, req); !isCode(err, problem.ValueRefused) {
				p.Errorf("a put via %s: got %v, want value_refused", via, err)
			}
			if err := p.Node(via).Requests().WriteMany(p.Ctx, []coordinator.WriteRequest{req}, coordinator.BatchOptions{})[0].Err; !isCode(err, problem.ValueRefused) {
				p.Errorf("a batch via %s: got %v, want value_refused", via, err)
			}
		}
		p.Expect("polls", "k")
		p.writeStocks("n1", "k", 1)
		p.expectStock("k", 1)
	})
}
