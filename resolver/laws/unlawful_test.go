package laws

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/resolver"
	"dynamo/tests/cputime"
)

// stock is a JSON object that maps items to quantities.
type stock = map[string]int64

// stockMerge adapts a function on stocks to a Merge that rejects invalid values.
func stockMerge(f func(in []stock) any) Merge {
	return func(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
		var in []stock
		for _, s := range siblings {
			if s.Ancestor {
				continue
			}
			var one stock
			if err := json.Unmarshal(s.Value, &one); err != nil || one == nil {
				return resolver.Response{}, fmt.Errorf("invalid stock %q", s.Value)
			}
			in = append(in, one)
		}
		out, ok := f(in).([]byte)
		if !ok {
			var err error
			if out, err = json.Marshal(f(in)); err != nil {
				return resolver.Response{}, err
			}
		}
		return resolver.Response{Payload: out}, nil
	}
}

// fold combines the stocks field by field.
func fold(in []stock, f func(a, b int64) int64) stock {
	out := maps.Clone(in[0])
	for _, s := range in[1:] {
		for k, v := range s {
			if have, ok := out[k]; ok {
				v = f(have, v)
			}
			out[k] = v
		}
	}
	return out
}

func larger(a, b int64) int64 { return max(a, b) }

// encodeStock writes a stock with its fields in the given order.
func encodeStock(s stock, keys []string, space string) []byte {
	var parts []string
	for _, k := range keys {
		b, _ := json.Marshal(k)
		parts = append(parts, fmt.Sprintf("%s:%s%d", b, space, s[k]))
	}
	return []byte("{" + strings.Join(parts, ","+space) + "}")
}

func trimStock(s stock, keep int, keys []string) stock {
	for len(keys) > keep {
		delete(s, keys[0])
		keys = keys[1:]
	}
	return s
}

func stockSamples() [][]byte {
	return samplesFrom(`{"apples":3,"pears":1}`, `{"pears":5,"figs":2,"nuts":7}`, `{"dates":12}`, `{"apples":8,"figs":40,"kiwis":6}`)
}

// unlawfulResolver is a faulty resolver and the laws that it may be reported to break.
type unlawfulResolver struct {
	name  string
	merge func(rng *rand.Rand) Merge
	laws  []string
}

func unlawfulResolvers() []unlawfulResolver {
	stateless := func(f func(in []stock) any) func(*rand.Rand) Merge {
		return func(*rand.Rand) Merge { return stockMerge(f) }
	}
	return append([]unlawfulResolver{
		{"the last one wins", stateless(func(in []stock) any { return in[len(in)-1] }), []string{Commutative}},
		{"keeps the first", stateless(func(in []stock) any {
			return fold(in, func(a, _ int64) int64 { return a })
		}), []string{Commutative}},
		{"sum", stateless(func(in []stock) any {
			return fold(in, func(a, b int64) int64 { return a + b })
		}), []string{Idempotent}},
		{"average", stateless(func(in []stock) any {
			sum := fold(in, func(a, b int64) int64 { return a + b })
			for k := range sum {
				sum[k] /= int64(len(in))
			}
			return sum
		}), []string{Idempotent, Associative}},
		{"cap at four, dropping one field per merge", stateless(func(in []stock) any {
			s := fold(in, larger)
			return trimStock(s, max(4, len(s)-1), slices.Sorted(maps.Keys(s)))
		}), []string{Associative, Idempotent}},
		{"drops zero quantities", stateless(func(in []stock) any {
			s := fold(in, func(a, b int64) int64 { return min(a, b) })
			maps.DeleteFunc(s, func(_ string, n int64) bool { return n == 0 })
			return s
		}), []string{Associative, Idempotent}},
		{"whitespace depends on the sibling count", stateless(func(in []stock) any {
			s := fold(in, larger)
			return encodeStock(s, slices.Sorted(maps.Keys(s)), strings.Repeat(" ", len(in)-1))
		}), []string{Canonical}},
		{"fields in order of arrival", stateless(func(in []stock) any {
			s := fold(in, larger)
			var keys []string
			for _, one := range in {
				for _, k := range slices.Sorted(maps.Keys(one)) {
					if !slices.Contains(keys, k) {
						keys = append(keys, k)
					}
				}
			}
			return encodeStock(s, keys, "")
		}), []string{Canonical}},
		{"map order", stateless(func(in []stock) any {
			s := fold(in, larger)
			var keys []string
			for k := range s { // deliberately unordered
				keys = append(keys, k)
			}
			return encodeStock(s, keys, "")
		}), []string{Deterministic}},
	}, irregularResolvers()...)
}

func irregularResolvers() []unlawfulResolver {
	return []unlawfulResolver{
		{"cap at three, ties in map order", func(rng *rand.Rand) Merge {
			return stockMerge(func(in []stock) any {
				s := fold(in, larger)
				order := slices.Sorted(maps.Keys(s))
				rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] }) // like map order, but reproducible
				slices.SortStableFunc(order, func(a, b string) int { return int(s[a] - s[b]) })
				return trimStock(s, 3, order)
			})
		}, []string{Deterministic}},
		{"concatenation", func(*rand.Rand) Merge {
			return func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
				var out []byte
				for _, s := range in {
					out = append(out, s.Value...)
				}
				return resolver.Response{Payload: out}, nil
			}
		}, []string{Commutative}},
		{"time", func(*rand.Rand) Merge {
			clock := int64(0)
			return stockMerge(func(in []stock) any {
				s := fold(in, larger)
				clock++
				s["merged_at"] = clock / 5
				return s
			})
		}, []string{Deterministic}},
		{"hidden state", func(*rand.Rand) Merge {
			seen := stock{}
			return stockMerge(func(in []stock) any {
				seen = fold(append(in, seen), larger)
				return seen
			})
		}, []string{Deterministic}},
		{"random", func(rng *rand.Rand) Merge {
			return stockMerge(func(in []stock) any { return in[rng.IntN(len(in))] })
		}, []string{Deterministic}},
		{"occasionally random", func(rng *rand.Rand) Merge {
			return stockMerge(func(in []stock) any {
				s := fold(in, larger)
				if rng.IntN(20) == 0 {
					delete(s, slices.Max(slices.Collect(maps.Keys(s))))
				}
				return s
			})
		}, []string{Deterministic}},
	}
}

// Each unlawful resolver must be reported for the right law, with a small, valid counterexample.
func TestUnlawfulResolvers(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs many law checks")
	}
	t.Parallel()
	for _, a := range unlawfulResolvers() {
		t.Run(a.name, func(t *testing.T) {
			for seed := range uint64(4) {
				merge := a.merge(rand.New(rand.NewPCG(seed, 9)))
				r := Check(t.Context(), merge, stockSamples(), Options{Seed: seed + 1, Budget: time.Minute})
				broken := cmp.Or(r.Violation, r.Question)
				if r.Outcome == Lawful || broken == nil || !slices.Contains(a.laws, broken.Law) {
					t.Fatalf("seed %d: %s, %v, violation %v, question %v", seed, r.Outcome, r.Laws, r.Violation, r.Question)
				}
				if seed == 0 {
					t.Log("\n" + broken.Explain())
				}
				if wantInvented := slices.Contains([]string{"cap at three, ties in map order", "drops zero quantities"}, a.name); wantInvented != broken.Invented {
					t.Errorf("seed %d: found on invented values: %t", seed, broken.Invented)
				}
				checkCounterexample(t, merge, broken)
				checkShrunk(t, a, broken)
			}
		})
	}
}

func checkShrunk(t *testing.T, a unlawfulResolver, v *Violation) {
	t.Helper()
	bytes := len(v.Ancestor)
	for _, in := range v.Inputs {
		bytes += len(in)
	}
	maxBytes := 60
	if a.name == "hidden state" {
		maxBytes = 150 // the violation cannot be reproduced, so it cannot be shrunk
	}
	if len(v.Inputs) > 3 || bytes > maxBytes || (v.Ancestor != nil && a.name != "hidden state") {
		t.Errorf("%d siblings of %d bytes:\n%s", len(v.Inputs), bytes, v.Explain())
	}
}

// A lawful resolver must pass for every seed.
func TestLawfulIsNeverFlagged(t *testing.T) {
	t.Parallel()
	set := func(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
		all := map[string]bool{}
		for _, s := range siblings {
			var one []string
			if err := json.Unmarshal(s.Value, &one); err != nil {
				return resolver.Response{}, err
			}
			for _, item := range one {
				all[item] = true
			}
		}
		out := slices.Sorted(maps.Keys(all))
		if out == nil {
			out = []string{}
		}
		b, err := json.Marshal(out)
		return resolver.Response{Payload: b}, err
	}
	maximum := func(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
		best := int64(0)
		for i, s := range siblings {
			var n int64
			if err := json.Unmarshal(s.Value, &n); err != nil {
				return resolver.Response{}, err
			}
			best = max(best, n)
			if i == 0 {
				best = n
			}
		}
		return resolver.Response{Payload: fmt.Append(nil, best)}, nil
	}
	for name, c := range map[string]struct {
		merge   Merge
		samples [][]byte
		deletes bool
		seeds   uint64
	}{
		"set union":       {set, samplesFrom(`["a","b"]`, `["c"]`, `["b","d","e"]`, `[]`), false, 200},
		"maximum":         {maximum, samplesFrom("3", "17", "40"), false, 200},
		"maximum by key":  {stockMerge(func(in []stock) any { return fold(in, larger) }), stockSamples(), false, 200},
		"deletes win":     {deletesWin(stockMerge(func(in []stock) any { return fold(in, larger) })), stockSamples(), true, 30},
		"the newest wins": {newestWins(resolver.StatusSelect), stockSamples(), false, 200},
		"two samples":     {set, samplesFrom(`["a"]`, `["b"]`), false, 30},
		"three-way set":   {threeWaySetMerge, samplesFrom(`["a","b"]`, `["c"]`, `["b","d","e"]`, `["a","c"]`), false, 30},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range c.seeds {
				r := Check(t.Context(), c.merge, c.samples, Options{Seed: seed + 1, Budget: time.Minute, Rounds: 5, Deletes: c.deletes})
				if r.Outcome != Lawful || r.Ancestors == 0 || c.deletes != (r.Deletes > 0) {
					t.Fatalf("seed %d: %s, %v, %v", seed, r.Outcome, r.Laws, r.Violation)
				}
			}
		})
	}
}

// deletesWin wraps merge so that the result is a delete if any sibling is one.
func deletesWin(merge Merge) Merge {
	return func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		resp, err := merge(ctx, slices.DeleteFunc(slices.Clone(in), func(s resolver.Sibling) bool { return s.Deleted }))
		if slices.ContainsFunc(in, func(s resolver.Sibling) bool { return s.Deleted }) {
			return resolver.Response{Status: resolver.StatusDeleted}, nil
		}
		return resp, err
	}
}

// threeWaySetMerge returns the union, without the ancestor's items that any sibling removed.
func threeWaySetMerge(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
	count, had := map[string]int{}, map[string]bool{}
	n := 0
	for _, s := range siblings {
		var one []string
		if err := json.Unmarshal(s.Value, &one); err != nil {
			return resolver.Response{}, err
		}
		n++
		if s.Ancestor {
			n--
		}
		slices.Sort(one)
		for _, item := range slices.Compact(one) {
			if s.Ancestor {
				had[item] = true
			} else {
				count[item]++
			}
		}
	}
	maps.DeleteFunc(count, func(item string, times int) bool { return had[item] && times < n })
	b, err := json.Marshal(append([]string{}, slices.Sorted(maps.Keys(count))...))
	return resolver.Response{Payload: b}, err
}

// These bugs appear only with a delete or an ancestor.
func TestDeletesAndAncestorsAreTested(t *testing.T) {
	union := stockMerge(func(in []stock) any { return fold(in, larger) })
	positionDependent := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		if in[0].Deleted {
			return resolver.Response{Status: resolver.StatusDeleted}, nil
		}
		return union(t.Context(), slices.DeleteFunc(slices.Clone(in), func(s resolver.Sibling) bool { return s.Deleted }))
	}
	if r := Check(t.Context(), positionDependent, stockSamples(), Options{Budget: time.Minute, Deletes: true}); r.Outcome != Unlawful || !slices.ContainsFunc(r.Violation.Inputs, func(b []byte) bool { return b == nil }) {
		t.Errorf("got %s, %v", r.Outcome, r.Violation)
	}
	if r := Check(t.Context(), positionDependent, stockSamples(), Options{Budget: time.Minute, Rounds: 20}); r.Outcome != Lawful || r.Deletes != 0 {
		t.Errorf("without Options.Deletes: got %s, %v; want lawful", r.Outcome, r.Violation)
	}
	refuses := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		if slices.ContainsFunc(in, func(s resolver.Sibling) bool { return s.Deleted }) {
			return resolver.Response{}, errors.New("no deletes")
		}
		return union(ctx, in)
	}
	if r := Check(t.Context(), refuses, stockSamples(), Options{Budget: time.Minute, Deletes: true, Rounds: 20}); r.Outcome != Inconclusive {
		t.Errorf("got %s, %v", r.Outcome, r.Violation)
	}
	counter := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		if !in[0].Ancestor {
			return union(t.Context(), in)
		}
		return resolver.Response{Payload: bytes.Join([][]byte{in[1].Value, in[2].Value}, nil)}, nil
	}
	r := Check(t.Context(), counter, stockSamples(), Options{Budget: time.Minute})
	if r.Outcome != Unlawful || r.Violation.Ancestor == nil || !strings.Contains(r.Violation.Explain(), "ancestor = ") {
		t.Errorf("got %s, %v", r.Outcome, r.Violation)
	}
}

// Last-write-wins is not commutative if it breaks ties by position.
func TestEqualTimes(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]func(a, b uint64) bool{
		"last":  func(a, b uint64) bool { return a >= b },
		"first": func(a, b uint64) bool { return a > b },
	} {
		for _, rounds := range []int{7, 40} {
			for seed := range uint64(50) {
				merge := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
					in = slices.DeleteFunc(slices.Clone(in), func(s resolver.Sibling) bool { return s.Ancestor })
					best := in[0]
					for _, s := range in[1:] {
						if later(s.TimeMs, best.TimeMs) {
							best = s
						}
					}
					return resolver.Response{Payload: best.Value}, nil
				}
				r := Check(t.Context(), merge, stockSamples(), Options{Seed: seed + 1, Rounds: rounds, Budget: time.Minute})
				if r.Outcome != Unlawful || r.Violation.Law != Commutative || len(r.Violation.Inputs) != 2 {
					t.Fatalf("%s, seed %d: %s, %v", name, seed, r.Outcome, r.Violation)
				}
				v := r.Violation
				if n := len(v.Inputs[0]) + len(v.Inputs[1]); n > 6 || v.TimesMs[0] != v.TimesMs[1] {
					t.Fatalf("%s, seed %d: %d bytes, times %v", name, seed, n, v.TimesMs)
				}
				if !strings.Contains(v.Explain(), "same millisecond") || !strings.Contains(v.String(), "same millisecond") {
					t.Fatalf("explanation does not mention the equal timestamps:\n%s", v.Explain())
				}
			}
		}
	}
}

// Four siblings are first tested with equal timestamps. This bug does not depend on them, so the
// explanation must not mention them.
func TestExplanationOmitsIrrelevantTimes(t *testing.T) {
	t.Parallel()
	merge := stockMerge(func(in []stock) any {
		s := fold(in, larger)
		return trimStock(s, len(s)-max(0, len(in)-3), slices.Sorted(maps.Keys(s)))
	})
	tied := false
	seen := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		tied = tied || (len(in) == 4 && in[0].TimeMs == in[3].TimeMs)
		return merge(ctx, in)
	}
	r := Check(t.Context(), seen, stockSamples(), Options{Budget: time.Minute})
	if r.Outcome != Unlawful || !tied || strings.Contains(r.Violation.Explain(), "millisecond") {
		t.Fatalf("%s, tied %t, %v", r.Outcome, tied, r.Violation)
	}
}

// This size cap is lawful on any two samples, so the counterexample needs all three.
func TestViolationNeedsThreeSiblings(t *testing.T) {
	capped := stockMerge(func(in []stock) any {
		s := fold(in, larger)
		return trimStock(s, max(5, len(s)-1), slices.Sorted(maps.Keys(s)))
	})
	r := Check(t.Context(), capped, samplesFrom(`{"a":1,"b":1}`, `{"c":1,"d":1}`, `{"e":1,"f":1,"g":1}`), Options{Budget: time.Minute})
	if r.Outcome != Unlawful || (r.Violation.Law != Associative && r.Violation.Law != Idempotent) || len(r.Violation.Inputs) > 3 {
		t.Fatalf("got %s, %v", r.Outcome, r.Violation)
	}
}

// Shrinking must respect the time budget and generate its candidates lazily.
func TestHugeValuesAreShrunkInTime(t *testing.T) {
	first := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		return resolver.Response{Payload: in[0].Value}, nil
	}
	for name, samples := range map[string][][]byte{
		"bytes": {bytes.Repeat([]byte("xy"), maxSampleBytes/4), bytes.Repeat([]byte("z,"), maxSampleBytes/4)},
		"json":  {fmt.Appendf(nil, "[%s1]", strings.Repeat("12,", 20000)), fmt.Appendf(nil, `{"a":[%s2]}`, strings.Repeat("[],", 20000))},
	} {
		checkCPU := cputime.Limit(t, 10*time.Second)
		r := Check(t.Context(), first, samples, Options{Budget: time.Minute})
		if r.Outcome != Unlawful || r.Violation.Law != Commutative {
			t.Fatalf("%s: %s", name, r.Outcome)
		}
		checkCPU(name)
		if n := len(r.Violation.Inputs[0]) + len(r.Violation.Inputs[1]); n > 10 {
			t.Errorf("%s: counterexample has %d bytes, want at most 10", name, n)
		}
	}
}

// The evidence is serializable, covers every law and is bounded.
func TestEvidence(t *testing.T) {
	union := stockMerge(func(in []stock) any { return fold(in, larger) })
	var last Progress
	r := Check(t.Context(), union, stockSamples(), Options{Budget: time.Minute, Evidence: 20, Rounds: 30, Progress: func(p Progress) { last = p }})
	laws := map[string]bool{}
	for _, e := range r.Evidence {
		laws[e.Law] = true
		if !bytes.Equal(e.Outputs[0], e.Outputs[1]) {
			t.Errorf("evidence has unequal outputs: %+v", e)
		}
	}
	if len(r.Evidence) > 20 || len(laws) != 5 || r.Tested < 500 {
		t.Errorf("%d equations, %v, of %d", len(r.Evidence), laws, r.Tested)
	}
	if want := (Progress{30, 30, r.Tested, r.Failed, false}); last != want {
		t.Errorf("%+v, want %+v", last, want)
	}
	b, err := json.Marshal(r.Evidence)
	var back []Equation
	if err != nil || json.Unmarshal(b, &back) != nil || len(back) != len(r.Evidence) || !bytes.Equal(back[3].Inputs[0], r.Evidence[3].Inputs[0]) {
		t.Errorf("%v: %s", err, b)
	}
	huge := [][]byte{fmt.Appendf(nil, `{"a%0100000d":1}`, 0), fmt.Appendf(nil, `{"b%0100000d":1}`, 0)}
	if r := Check(t.Context(), union, huge, Options{Rounds: 2, Budget: time.Minute}); len(r.Evidence) > 0 || r.Tested == 0 {
		t.Errorf("%d equations with huge values", len(r.Evidence))
	}
}

// TestEquations counts the orders and splits.
func TestEquations(t *testing.T) {
	for k, want := range map[int][2]int{2: {1, 0}, 3: {5, 3}, 4: {23, 13}, 5: {119, 50}} {
		if o, s := len(orders(k)), len(splits(k)); o != want[0] || s != want[1] {
			t.Errorf("%d siblings: %d orders, %d splits", k, o, s)
		}
		for _, q := range equations(k) {
			if q.law() == Deterministic || q.right.String() != equations(k)[0].right.String() {
				t.Errorf("unexpected equation %s", q)
			}
		}
	}
}

// FuzzTree checks that parsing and re-encoding JSON preserves its value.
func FuzzTree(f *testing.F) {
	for _, s := range []string{`{"a":[1,2.50,"x",null],"a":{}}`, `[]`, `"\u0000<"`, `-0`, `1e400`, `[[[[]]]]`, ` { } `, `x`, `"\ud83d\ude00 \ud83d"`, "\"\xed\xaa0\"", "\"\xed\xa0\xbd\xed\xb8\x80\""} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		tree, err := parseTree(b)
		if err != nil {
			return
		}
		out := tree.append(nil)
		if !json.Valid(out) || len(tree.nodes()) == 0 {
			t.Fatalf("%q became %q", b, out)
		}
		if !sameJSON(b, out) {
			t.Fatalf("%q and %q are not the same", b, out)
		}
		c := &checker{rng: rand.New(rand.NewPCG(1, 1))}
		_ = c.mutate(b)
		if m := tree.clone(); !bytes.Equal(m.append(nil), out) {
			t.Fatal("a clone differs")
		}
		reencode := func(context.Context, []resolver.Sibling) (resolver.Response, error) {
			return resolver.Response{Payload: out}, nil
		}
		same := &checker{ctx: t.Context(), merge: reencode}
		if broken, _ := same.testPreserved(newValue(b), nil); broken != nil {
			t.Fatalf("%q and %q: %v", b, out, broken.change)
		}
		if _, d := damage([]value{newValue(b)}, newValue(out)); d != nil {
			t.Fatalf("%q and %q: %v", b, out, d)
		}
		n := 0
		for s := range smallerBytes(newValue(b)) {
			if !json.Valid(s) {
				t.Fatalf("%q is not valid JSON", s)
			}
			n++
			if n > 1000 {
				break
			}
		}
	})
}

// A three-way sum must be tested only against the three-way laws.
func TestThreeWaySum(t *testing.T) {
	t.Parallel()
	read := func(s resolver.Sibling) (n int) {
		_ = json.Unmarshal(s.Value, &n) // invented values count as 0
		return n
	}
	sum := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		n := 0
		if in[0].Ancestor {
			n = read(in[1]) + read(in[2]) - read(in[0])
		} else {
			for i, s := range in {
				n = max(n, read(s))
				if i == 0 {
					n = read(s)
				}
			}
		}
		return resolver.Response{Payload: fmt.Append(nil, n)}, nil
	}
	returnsAncestor := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		if in[0].Ancestor {
			return resolver.Response{Payload: in[0].Value}, nil
		}
		return sum(ctx, in)
	}
	samples := samplesFrom("1", "20", "300")
	r := Check(t.Context(), sum, samples, Options{Budget: time.Minute, Verbatim: true})
	if r.Outcome != Lawful || r.Laws[OneSided] == 0 {
		t.Errorf("got %s, %v, %v", r.Outcome, r.Laws, r.Violation)
	}
	r = Check(t.Context(), returnsAncestor, samples, Options{Budget: time.Minute, Verbatim: true})
	if r.Outcome != Unlawful || r.Violation.Law != OneSided {
		t.Fatalf("got %s, %v", r.Outcome, r.Violation)
	}
	showsSample := slices.ContainsFunc(samples, func(s []byte) bool { return string(s) == string(r.Violation.Inputs[0]) })
	if text := r.Violation.Explain(); !strings.Contains(text, "f(a,ancestor) = a") || !showsSample {
		t.Error(text)
	}
}
