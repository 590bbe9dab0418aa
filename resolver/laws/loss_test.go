package laws

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

type invoice struct {
	ID    int64          `json:"id"`
	Rate  float64        `json:"rate"`
	Open  bool           `json:"open"`
	State string         `json:"state,omitempty"`
	Items map[string]int `json:"items,omitempty"`
}

// invoiceMerge3 imitates a merge3 module that ignores unknown fields. It returns the greatest changed side,
// to which it applies edit if the adapter would call the function.
func invoiceMerge3(edit func(*invoice)) Merge {
	return func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		changed := slices.DeleteFunc(slices.Clone(in), func(s resolver.Sibling) bool { return in[0].Ancestor && bytes.Equal(s.Value, in[0].Value) })
		callsFunction := in[0].Ancestor && len(changed) != 1
		if len(changed) == 0 {
			changed = in
		}
		greatest := slices.MaxFunc(changed, func(a, b resolver.Sibling) int { return bytes.Compare(a.Value, b.Value) })
		var v invoice
		if err := json.Unmarshal(greatest.Value, &v); err != nil || !callsFunction {
			return resolver.Response{Payload: greatest.Value}, err
		}
		edit(&v)
		b, err := json.Marshal(v)
		return resolver.Response{Payload: b}, err
	}
}

func keepInvoice(*invoice) {}

func roundID(v *invoice) { v.ID = int64(float64(v.ID)) }

func TestLossOfOneValue(t *testing.T) {
	convertState := func(v *invoice) { v.Open, v.State = v.State == "open", "" }
	roundToCents := func(v *invoice) { v.Rate = math.Round(v.Rate*100) / 100 }
	dropNegative := func(v *invoice) {
		if v.Items["tea"] <= 0 {
			delete(v.Items, "tea")
		}
	}
	for _, c := range []struct {
		name        string
		edit        func(*invoice)
		value, lost string
	}{
		{"unchanged", keepInvoice, `{"id":1234567890123456789,"rate":0.19}`, ""},
		{"rounded ID", roundID, `{"id":1234567890123456789}`, "id"},
		{"unknown field", keepInvoice, `{"open":true,"po":"X1"}`, "po"},
		{"unknown field beside a default", keepInvoice, `{"po":"X1"}`, "po"},
		{"unknown list beside a default", keepInvoice, `{"po":["X1"]}`, "po[]"},
		{"forgotten boolean", func(v *invoice) { v.Open = false }, `{"open":true}`, "open"},
		{"converted text", convertState, `{"state":"closed"}`, ""},
		{"float with 17 digits", keepInvoice, `{"rate":0.10000000000000001}`, ""},
		{"float rounded to cents", roundToCents, `{"rate":0.30000000000000004}`, ""},
		{"long decimal", keepInvoice, `{"rate":0.12345678901234567890123}`, "rate"},
		{"integer in a float field", keepInvoice, `{"rate":9007199254740993}`, "rate"},
		{"filtered by value", dropNegative, `{"items":{"mug":1,"tea":-3}}`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			check := &checker{
				ctx: t.Context(), merge: invoiceMerge3(c.edit),
				opts: Options{Quick: true, Features: resolver.FeatureMerge3, ownSamples: samplesFrom(`{"state":"open"}`)},
			}
			check.opts.MergeNew = check.merge
			v := newValue([]byte(c.value))
			out, err := check.selfMerge(v)
			assert.OK(t, err)
			if got, _, _ := strings.Cut(check.lossOf(v, out), " "); got != c.lost {
				t.Errorf("got a loss of %q, want %q", got, c.lost)
			}
		})
	}
}

func TestOwnSamplesShowConversionToZero(t *testing.T) {
	for _, c := range []struct {
		name         string
		paidRate     float64
		wantsRefusal bool
	}{{"converted", 1, false}, {"dropped", 0, true}} {
		convert := func(v *invoice) {
			if v.State == "paid" {
				v.Rate = c.paidRate
			}
			v.State = ""
		}
		samples := samplesFrom(`{"state":"new"}`, `{"state":"open"}`, `{"state":"paid"}`)
		check := &checker{ctx: t.Context(), merge: invoiceMerge3(convert), opts: Options{Quick: true, Features: resolver.FeatureMerge3, ownSamples: samples}}
		check.opts.MergeNew = check.merge
		v := newValue([]byte(`{"id":1,"open":true,"state":"open"}`))
		out, err := check.selfMerge(v)
		assert.OK(t, err)
		if loss := check.lossOf(v, out); (loss != "") != c.wantsRefusal {
			t.Errorf("%s: got the loss %q", c.name, loss)
		}
	}
}

func TestRightMerge3IsCheckedWithoutCalls(t *testing.T) {
	check := &checker{ctx: t.Context(), merge: invoiceMerge3(keepInvoice), opts: Options{Quick: true, Features: resolver.FeatureMerge3}}
	in := []resolver.Sibling{{Value: []byte(`{"n":5}`), Ancestor: true}, {Value: []byte(`{"n":6}`)}, {Value: []byte(`{"n":7,"a":"x"}`)}}
	result := newValue([]byte(`{"a":"x","n":8}`))
	broken, err := check.checkCall(resolver.Request{Siblings: in}, result)
	assert.OK(t, err)
	if loss := check.lossOf(valueOf(in[2]), result); broken != nil || loss != "" || check.merges != 0 {
		t.Errorf("got %v and %q after %d calls, want no loss and no call", broken, loss, check.merges)
	}
}

func TestCheckOfTypedMerge3(t *testing.T) {
	samples := samplesFrom(`{"id":1,"rate":1}`, `{"id":2,"rate":0.19}`, `{"id":3,"rate":2}`)
	o := Options{Budget: time.Minute, Features: resolver.FeatureMerge3, Findings: true}
	r := Check(t.Context(), invoiceMerge3(keepInvoice), samples, o)
	if r.Outcome != Lawful {
		t.Errorf("with a float field: got %s: %s", r.Outcome, r.Summary())
	}
	if !strings.Contains(strings.Join(r.Findings, "\n"), "drops fields that it does not know") {
		t.Errorf("no warning about unknown fields in %q", r.Findings)
	}
	r = Check(t.Context(), invoiceMerge3(roundID), samples, o)
	if r.Question == nil || !strings.Contains(r.Question.Loss, "id was") {
		t.Errorf("with a rounded ID: got %s: %s", r.Outcome, r.Summary())
	}
}

// No sample has the state "paid", and a compiled module has no source in which to find it.
func TestCompiledEnumerationBesideRename(t *testing.T) {
	convert := func(v *invoice) {
		if v.State != "" {
			v.Items = map[string]int{"green tea": v.Items["tea"]}
		}
		if v.State == "paid" {
			v.Rate = 1
		}
		v.State = ""
	}
	for value, lost := range map[string]string{
		`{"id":1,"rate":2,"open":true,"state":"due","items":{"tea":3}}`:           "",
		`{"id":1,"rate":2,"open":true,"state":"due","items":{"tea":3},"po":"X1"}`: "po",
	} {
		check := &checker{
			ctx: t.Context(), merge: invoiceMerge3(convert),
			opts: Options{Quick: true, Features: resolver.FeatureMerge3, ownSamples: samplesFrom(`{"state":"due"}`)},
		}
		check.opts.MergeNew = check.merge
		v := newValue([]byte(value))
		out, err := check.selfMerge(v)
		assert.OK(t, err)
		if got, _, _ := strings.Cut(check.lossOf(v, out), " "); got != lost {
			t.Errorf("%s: got a loss of %q, want %q", value, got, lost)
		}
	}
}
