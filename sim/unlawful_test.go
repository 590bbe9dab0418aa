package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// A resolver that depends on the order of the siblings is uploaded to empty keyspaces, so its upload
// cannot find that.
func TestUnlawfulResolverStopsOnAllNodes(t *testing.T) {
	var keyspaces []config.Keyspace
	for _, name := range []string{"read", "retested", "warn", "off"} {
		keyspaces = append(keyspaces, keyspace(name, config.PolicySiblings))
	}
	o := newOptions(3, 46, keyspaces...)
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		nodes := []string{"n1", "n2", "n3"}
		all := coordinator.Options{W: coordinator.QuorumAll}
		upload := func(keyspace, check string) {
			t.Helper()
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, schema.Upload{Module: selectModule(1), Check: check}))
		}
		expectMerge := func(step, via, keyspace string, merges bool) {
			t.Helper()
			a := h.Get(Call{Via: via, Keyspace: keyspace, Key: "k"})
			stopped := len(a.Siblings) == 2 && a.ResolverError == conflict.CodeQuarantined && strings.Contains(a.ResolverMessage, "unlawful")
			if (merges && a.Value == nil) || (!merges && !stopped) {
				t.Errorf("%s: %s via %s: got %+v, want merged=%t", step, keyspace, via, a, merges)
			}
		}
		expectWarning := func(step, keyspace string, want bool) {
			t.Helper()
			for _, id := range nodes {
				warnings := h.Node(id).Cluster().Info().Warnings
				explains := func(w string) bool {
					return strings.Contains(w, "keyspace "+keyspace+" is quarantined") && strings.Contains(w, "merge law")
				}
				if slices.ContainsFunc(warnings, explains) != want {
					t.Errorf("%s: %s has the warnings %q; want one about %s: %t", step, id, warnings, keyspace, want)
				}
			}
		}
		expectState := func(step string) {
			t.Helper()
			for _, keyspace := range []string{"read", "retested", "warn", "off"} {
				waived := keyspace == "warn" || keyspace == "off"
				expectWarning(step, keyspace, !waived)
				for _, id := range nodes {
					expectMerge(step, id, keyspace, waived)
				}
			}
		}
		checks := map[string]string{"warn": schema.CheckWarn, "off": schema.CheckOff}
		for _, keyspace := range []string{"warn", "off", "retested", "read"} {
			upload(keyspace, cmp.Or(checks[keyspace], schema.CheckStrict))
			h.Put(Call{Via: "n1", Keyspace: keyspace, Key: "k", Value: apples, Options: all})
			h.Put(Call{Via: "n2", Keyspace: keyspace, Key: "k", Value: pears, Options: all})
			if keyspace == "read" {
				expectMerge("before the retest", "n3", keyspace, false)
			}
		}
		time.Sleep(time.Second)
		expectWarning("after one node has found the violation", "read", true)
		time.Sleep(time.Minute)
		expectState("after the retest")

		for _, id := range nodes {
			h.Stop(id)
			if id == "n3" {
				h.Wipe(id)
			}
			h.Start(id)
		}
		time.Sleep(time.Minute)
		expectState("after restarts and a new disk")

		h.MustDo(h.Node("n2").Resolvers().Release(h.Ctx, "read"))
		expectMerge("after a release", "n1", "read", false)

		upload("retested", schema.CheckWarn)
		time.Sleep(time.Minute)
		expectWarning("after an upload with check=warn", "retested", false)
		expectMerge("after an upload with check=warn", "n2", "retested", true)

		h.MustDo(h.Node("n2").Resolvers().Rollback(h.Ctx, "retested", 1, ""))
		expectMerge("after a rollback to the quarantined version", "n3", "retested", false)
	})
}

// The module is lawful unless two values start with the same byte, as those of the key "odd" do.
func TestViolationOnOneKeyFailsOnlyThatKey(t *testing.T) {
	o := newOptions(3, 47, keyspace("sampled", config.PolicySiblings), keyspace("untested", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		for _, keyspace := range []string{"sampled", "untested"} {
			u := schema.Upload{Module: maxFirstByteModule(t), Check: schema.CheckSamples}
			if keyspace == "sampled" {
				u.Samples = [][]byte{[]byte("ann"), []byte("bob"), []byte("cid")}
			}
			write := func(key string, values ...string) {
				for _, v := range values {
					h.Put(Call{Via: "n1", Keyspace: keyspace, Key: key, Value: v, Options: coordinator.Options{W: coordinator.QuorumAll}})
				}
			}
			expect := func(step, key, code string) {
				t.Helper()
				for _, id := range []string{"n1", "n2", "n3"} {
					a := h.Get(Call{Via: id, Keyspace: keyspace, Key: key})
					if a.ResolverError != code || (a.Value != nil) != (code == "") {
						t.Errorf("%s: %s/%s via %s: got %+v, want the resolver error %q", step, keyspace, key, id, a, code)
					}
				}
			}
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, u))
			write("first", "d", "e")
			write("second", "f", "g")
			write("third", "h", "i")
			expect("at the start", "first", "")

			write("odd", "x1", "x2")
			h.Get(Call{Via: "n1", Keyspace: keyspace, Key: "odd"})
			time.Sleep(3 * time.Minute)
			expect("after the periodic checks", "odd", conflict.CodeUnlawful)
			expect("after the periodic checks", "second", "")

			write("next", "y1", "y2")
			expect("before the next periodic check", "next", conflict.CodeUnlawful)

			up, err := h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, u)
			if err != nil || !strings.Contains(strings.Join(up.Warnings, "\n"), `"odd"`) {
				t.Errorf("%s: second upload: got %q, %v; want a warning that names the key", keyspace, up.Warnings, err)
			}
			expect("after the second upload", "odd", conflict.CodeUnlawful)

			siblings := h.Get(Call{Via: "n1", Keyspace: keyspace, Key: "odd"})
			h.Put(Call{Via: "n1", Keyspace: keyspace, Key: "odd", Value: "x1", Token: siblings.Token})
			write("odd", "z")
			expect("after a write with the context", "odd", "")
		}
	})
}

// Once the cluster knows that a version breaks a law, no node returns a result on which it does.
func TestViolationOnOneKeyIsKnownToAllNodes(t *testing.T) {
	o := newOptions(3, 49, keyspace("monitored", config.PolicySiblings), keyspace("uploaded", config.PolicySiblings),
		keyspace("retested", config.PolicySiblings), keyspace("waived", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		nodes := []string{"n1", "n2", "n3"}
		samples := [][]byte{[]byte("ann"), []byte("bob"), []byte("cid")}
		upload := func(keyspace string) {
			u := schema.Upload{Module: maxFirstByteModule(t), Check: schema.CheckSamples, Samples: samples}
			h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, keyspace, u))
		}
		write := func(keyspace, key string, values ...string) {
			for _, v := range values {
				h.Put(Call{Via: "n1", Keyspace: keyspace, Key: key, Value: v, Options: coordinator.Options{W: coordinator.QuorumAll}})
			}
		}
		expect := func(step, keyspace, key, code string) {
			t.Helper()
			for _, id := range nodes {
				if a := h.Get(Call{Via: id, Keyspace: keyspace, Key: key}); a.ResolverError != code {
					t.Errorf("%s: %s/%s via %s: got %+v, want the resolver error %q", step, keyspace, key, id, a, code)
				}
			}
		}

		write("uploaded", "odd", "x1", "x2")
		upload("uploaded")
		expect("after an upload with a warning", "uploaded", "odd", conflict.CodeUnlawful)

		h.MustDo(h.Node("n2").Resolvers().Upload(h.Ctx, "uploaded", schema.Upload{Module: selectModule(0), Check: schema.CheckOff}))
		h.MustDo(h.Node("n2").Resolvers().Rollback(h.Ctx, "uploaded", 1, ""))
		expect("after a rollback", "uploaded", "odd", conflict.CodeUnlawful)

		write("waived", "odd", "x1", "x2")
		u := schema.Upload{Module: maxFirstByteModule(t), Check: schema.CheckWarn, Samples: samples}
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "waived", u))

		// Nobody reads these keys, so only a retest can find the violation.
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "retested", schema.Upload{Module: maxFirstByteModule(t)}))
		write("retested", "odd", "x1", "x2")
		write("retested", "first", "d", "e")
		write("retested", "second", "f", "g")
		time.Sleep(20 * time.Second)
		expect("after a retest", "retested", "odd", conflict.CodeUnlawful)
		expect("after a retest", "retested", "first", "")

		upload("monitored")
		write("monitored", "odd", "x1", "x2")
		expect("before the periodic check", "monitored", "odd", "") // the merge caches now have the result
		time.Sleep(3 * time.Minute)
		expect("after the periodic check", "monitored", "odd", conflict.CodeUnlawful)
		if a := h.Get(Call{Via: "n1", Keyspace: "waived", Key: "odd"}); a.Value == nil || a.Inexact != "unverified" {
			t.Errorf("after an upload with check=warn: got %+v, want a value that is marked as unverified", a)
		}
		for _, id := range nodes {
			h.Stop(id)
			if id == "n3" {
				h.Wipe(id)
			}
			h.Start(id)
		}
		time.Sleep(20 * time.Second)
		expect("after a restart", "monitored", "odd", conflict.CodeUnlawful)

		for i := range 110 {
			key := fmt.Sprint("good", i)
			write("monitored", key, "a", "b")
			expect("beside the odd key", "monitored", key, "")
		}
		write("monitored", "later", "y1", "y2")
		expect("after many merges", "monitored", "later", conflict.CodeUnlawful)
	})
}

// A resolver that passes on its samples, but not on most stored keys, is at fault itself.
func TestViolationOnMostKeysRefusesUpload(t *testing.T) {
	o := newOptions(3, 48, keyspace("notes", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		for _, key := range []string{"k1", "k2", "k3"} {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "x1"})
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "x2"})
		}
		u := schema.Upload{Module: maxFirstByteModule(t), Check: schema.CheckSamples, Samples: [][]byte{[]byte("ann"), []byte("bob")}}
		if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "notes", u); !isCode(err, problem.ResolverUnlawful) {
			t.Errorf("got %v, want resolver_unlawful", err)
		}
	})
}

// With exact merges, only the calls of the store count. The module breaks a law on "a1" and "a2", or on
// "a2" and "a4", but those are never siblings.
func TestExactMergeFailsOnlyIfItIsWrong(t *testing.T) {
	names := []string{"sampled", "untested"}
	var keyspaces []config.Keyspace
	for _, name := range names {
		ks := keyspace(name, config.PolicySiblings)
		ks.Ancestors = true
		keyspaces = append(keyspaces, ks)
	}
	o := newOptions(3, 50, keyspaces...)
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		resolvers := h.Node("n1").Resolvers()
		for _, keyspace := range names {
			race := func(key, base string, sides ...string) {
				call := Call{Via: "n1", Keyspace: keyspace, Key: key, Value: base, Options: coordinator.Options{W: coordinator.QuorumAll}}
				h.Put(call)
				call.Token = h.Get(Call{Via: "n1", Keyspace: keyspace, Key: key}).Token
				for _, call.Value = range sides {
					h.Put(call)
				}
			}
			expect := func(key, code string) {
				t.Helper()
				for _, id := range []string{"n1", "n2", "n3"} {
					if a := h.Get(Call{Via: id, Keyspace: keyspace, Key: key}); a.ResolverError != code {
						t.Errorf("%s/%s via %s: got %+v, want the resolver error %q", keyspace, key, id, a, code)
					}
				}
				tried, err := resolvers.Try(h.Ctx, keyspace, "", schema.TryRequest{Key: key, Stored: true})
				if err != nil || tried.Error != code {
					t.Errorf("try of %s/%s: got %+v, %v; want the error %q", keyspace, key, tried, err, code)
				}
			}
			u := schema.Upload{Module: maxFirstByteModule(t), Check: schema.CheckSamples}
			if keyspace == "sampled" {
				u.Samples = [][]byte{[]byte("ann"), []byte("bob"), []byte("cid")}
			}
			h.MustDo(resolvers.Upload(h.Ctx, keyspace, u))

			race("right", "a1", "a2", "b")
			race("other", "a3", "a4", "c")
			expect("right", "")
			time.Sleep(3 * time.Minute)
			expect("right", "")

			race("wrong", "a", "x1", "x2")
			time.Sleep(3 * time.Minute)
			expect("wrong", conflict.CodeUnlawful)
			expect("right", "")
			if st, err := resolvers.Status(keyspace); err != nil || st.Errors[conflict.CodeUnlawful] == 0 {
				t.Errorf("%s: got the failures %v, %v; want the failed check", keyspace, st.Errors, err)
			}
		}
	})
}
