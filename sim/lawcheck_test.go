package sim

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
)

// cartModule returns builtin:cart of release 0.2, which has no operations, without its samples.
func cartModule(t *testing.T) []byte {
	t.Helper()
	b, err := os.ReadFile("testdata/cart-0.2.wasm")
	if err == nil {
		b, err = laws.WithSamples(b, nil)
	}
	assert.OK(t, err)
	return b
}

// selectModule returns a module that always selects the sibling at index.
func selectModule(index byte) []byte {
	return moduleWithMerge([]byte{4, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, index, 0, 0, 0}, 0x42, 16)
}

// endlessModule returns a module that always runs out of fuel.
func endlessModule() []byte { return moduleWithMerge(nil, 0x03, 0x40, 0x0c, 0, 0x0b, 0x42, 16) }

// moduleWithMerge returns a module with code as the body of its merge function and response at
// address 0.
func moduleWithMerge(response []byte, code ...byte) []byte {
	return wasm.Resolver(64, code).WithData(0, response).Encode()
}

// An upload is checked against the siblings stored in the keyspace, even among many values that the
// module rejects. Without usable values, the outcome is "untested".
func TestUploadIsCheckedOnLiveConflicts(t *testing.T) {
	o := newOptions(3, 41, keyspace("notes", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		check := func(module []byte, mode string) (schema.ResolverCheck, error) {
			t.Helper()
			up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: module, Check: mode, Inactive: true})
			return up.Check, err
		}
		if got, err := check(cartModule(t), schema.CheckStrict); err != nil || got.Outcome != "untested" || !strings.Contains(got.Detail, "needs two different values") {
			t.Fatalf("empty keyspace: got %+v, %v; want untested", got, err)
		}
		for i := range 70 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint("junk", i), Value: fmt.Sprint("no cart ", i), Options: all})
		}
		got, err := check(cartModule(t), schema.CheckStrict)
		if err != nil || got.Outcome != "untested" || got.Failed == 0 || !strings.Contains(got.Detail, "refused or failed all") {
			t.Fatalf("only rejected values: got %+v, %v; want untested", got, err)
		}
		for _, v := range []string{apples, pears, `{"items":{"apple":5,"fig":1}}`} {
			h.Put(Call{Via: "n2", Keyspace: "notes", Key: "cart", Value: v, Options: all})
		}
		if got, err = check(cartModule(t), schema.CheckStrict); err != nil || got.Outcome != "lawful" || got.Evidence == 0 {
			t.Fatalf("conflicting carts: got %+v, %v; want lawful", got, err)
		}
		if _, err = check(selectModule(1), schema.CheckStrict); !isCode(err, problem.ResolverUnlawful) || !strings.Contains(err.Error(), laws.Commutative) {
			t.Fatalf("order-dependent module: got %v, want a commutativity violation", err)
		}
		if !strings.Contains(err.Error(), "Break ties") || !strings.Contains(err.Error(), "merge3") {
			t.Errorf("got %v, want advice", err)
		}
		if e := err.(*problem.Error); e.Check == nil || e.Check.Law != laws.Commutative || len(e.Check.Inputs) < 2 {
			t.Errorf("got %+v, want a structured counterexample", e.Check)
		}
	})
}

// An upload to an empty keyspace stays untested until samples are provided. Any node can run that
// check.
func TestCheckWithSamples(t *testing.T) {
	o := newOptions(3, 42, keyspace("notes", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		upload := func(module []byte, inactive bool) string {
			t.Helper()
			up, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: module, Check: schema.CheckWarn, Inactive: inactive})
			if err != nil || up.Check.Outcome != "untested" {
				t.Fatalf("Upload = %+v, %v; want untested", up, err)
			}
			return up.SHA256
		}
		n2 := h.Node("n2").Resolvers()
		samples := [][]byte{[]byte(apples), []byte(pears), []byte(`{"items":{"apple":5,"fig":1}}`)}
		up, err := n2.Upload(h.Ctx, "notes", schema.Upload{Module: cartModule(t), Check: schema.CheckStrict, Samples: samples, Inactive: true})
		if err != nil || up.Check.Outcome != "lawful" {
			t.Errorf("upload with samples: got %+v, %v; want lawful", up, err)
		}
		if _, err := n2.Check(h.Ctx, "notes", "", samples); !isCode(err, problem.NotFound) {
			t.Errorf("without a resolver: got %v, want not_found", err)
		}
		cart, last := upload(cartModule(t), true), upload(selectModule(1), true)
		if got, err := n2.Check(h.Ctx, "notes", cart, samples); err != nil || got.Outcome != "lawful" || got.Tested == 0 {
			t.Errorf("with samples: got %+v, %v; want lawful", got, err)
		}
		if got, err := n2.Check(h.Ctx, "notes", cart, nil); err != nil || got.Outcome != "untested" {
			t.Errorf("without samples: got %+v, %v; want untested", got, err)
		}
		if got, err := n2.Check(h.Ctx, "notes", last, samples); err != nil || got.Outcome != "unlawful" || len(got.Inputs) < 2 {
			t.Errorf("order-dependent module: got %+v, %v; want unlawful", got, err)
		}
		upload(cartModule(t), false)
		if got, err := n2.Check(h.Ctx, "notes", "", samples); err != nil || got.Outcome != "lawful" {
			t.Errorf("active version: got %+v, %v; want lawful", got, err)
		}
		for _, bad := range []struct {
			keyspace, candidate string
			samples             [][]byte
			code                problem.Code
		}{
			{"none", cart, samples, problem.KeyspaceUnknown},
			{"notes", "ab", samples, problem.BadRequest},
			{"notes", strings.Repeat("0", 63) + "1", samples, problem.NotFound},
			{"notes", cart, [][]byte{make([]byte, 2<<20)}, problem.TooLarge},
		} {
			if _, err := n2.Check(h.Ctx, bad.keyspace, bad.candidate, bad.samples); !isCode(err, bad.code) {
				t.Errorf("%s %s: got %v, want %s", bad.keyspace, bad.candidate, err, bad.code)
			}
		}
	})
}

// maxFirstByteModule returns a module that selects the sibling with the greatest first byte. The
// first sibling wins a tie, so the module is lawful only for values with distinct first bytes.
func maxFirstByteModule(t *testing.T) []byte {
	t.Helper()
	b, err := hex.DecodeString("0061736d01000000010c0260017f017f60027f7f017e03030200010405017001010105030100020608017f0141d088040b072d03066d656d6f727902" +
		"000c64796e616d6f5f616c6c6f6300001164796e616d6f5f7265736f6c76655f763100010aa5010208004190888080000b990101047f024020002802" +
		"08200041086a6a41046a220028020020006a41046a22002802002202450d00200041046a210041002103410021040340200028020c2000410c6a6a22" +
		"0541046a21000240200541086a2d00002205200441ff01714d0d004100200336028c88808000200521040b200028020020006a41046a210020022003" +
		"41016a2203470d000b0b418088808000ad4220864210840b0b1701004180080b1004000000000000000400000000000000")
	assert.OK(t, err)
	return b
}

// A version that breaks a law only on generated values is activated. It collapses siblings as long
// as the laws hold for those siblings.
func TestViolationOnGeneratedValuesIsInconclusive(t *testing.T) {
	o := newOptions(3, 43, keyspace("notes", config.PolicySiblings))
	o.Config.Limits.MaxSiblings = 3
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		all := coordinator.Options{W: coordinator.QuorumAll}
		upload := func(check string, samples ...string) (schema.ResolverUpload, error) {
			u := schema.Upload{Module: maxFirstByteModule(t), Check: check}
			for _, s := range samples {
				u.Samples = append(u.Samples, []byte(s))
			}
			return h.Node("n1").Resolvers().Upload(h.Ctx, "notes", u)
		}
		if up, err := upload(schema.CheckSamples, "ann", "bob", "bea"); !isCode(err, problem.ResolverUnlawful) {
			t.Fatalf("violation on the samples: got %+v, %v; want resolver_unlawful", up, err)
		}
		up, err := upload(schema.CheckSamples, "ann", "bob", "cid")
		if err != nil || up.Check.Outcome != "lawful" || up.Check.Question != "" || up.Check.Law != "" {
			t.Fatalf("check of the samples only: got %+v, %v; want lawful", up, err)
		}
		up, err = upload(schema.CheckStrict, "ann", "bob", "cid")
		if err != nil || up.Version != 1 || up.Check.Outcome != "inconclusive" || up.Check.Question == "" || up.Check.Law != laws.Commutative {
			t.Fatalf("strict check: got %+v, %v; want inconclusive", up, err)
		}
		for _, v := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: "letters", Value: v, Options: all})
		}
		if a := h.Get(Call{Via: "n2", Keyspace: "notes", Key: "letters"}); a.Value == nil || string(a.Value.Bytes) != "h" || a.Count > 3 {
			t.Errorf("got %+v, want h from at most 3 siblings", a)
		}
		for i := range 8 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: "same", Value: fmt.Sprint("x", i), Options: all})
		}
		if a := h.Get(Call{Via: "n1", Keyspace: "notes", Key: "same"}); len(a.Siblings) != 8 || a.ResolverError != conflict.CodeUnlawful {
			t.Errorf("merge that breaks a law: got %+v, want 8 siblings and the code resolver_unlawful", a)
		}
	})
}
