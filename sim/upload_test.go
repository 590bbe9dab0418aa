package sim

import (
	"strings"
	"testing"

	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// A module that always traps breaks no law, but it is rejected if the active version can merge the
// stored conflicts. With CheckWarn, it is activated with a warning.
func TestUploadRejectsRegression(t *testing.T) {
	o := newOptions(3, 43, keyspace("notes", config.PolicySiblings))
	o.LawRounds = fullLawCheck
	simulate(t, o, func(t *testing.T, h *Harness) {
		traps := moduleWithMerge(nil, 0x00)
		upload := func(module []byte, mode string) (schema.ResolverUpload, error) {
			return h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: module, Check: mode})
		}
		read := func(want string) {
			t.Helper()
			a := h.Get(Call{Via: "n2", Keyspace: "notes", Key: "cart"})
			if got := a.ResolverError; got != want || (a.Value != nil) != (want == "") {
				t.Fatalf("got %+v, want resolver error %q", a, want)
			}
		}
		if _, err := upload(cartModule(t), schema.CheckStrict); err != nil {
			t.Fatal(err)
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "cart", Value: apples, Options: writeAll()})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "cart", Value: pears, Options: writeAll()})
		if _, err := upload(traps, schema.CheckStrict); !isCode(err, problem.ResolverInvalid) || !strings.Contains(err.Error(), `key "cart"`) {
			t.Fatalf("got %v, want resolver_invalid naming the key", err)
		}
		read("")
		up, err := upload(traps, schema.CheckWarn)
		if err != nil || up.Version != 2 || len(up.Warnings) != 1 || !strings.Contains(up.Warnings[0], "trap") {
			t.Fatalf("Upload = %+v, %v; want version 2 with a warning about the trap", up, err)
		}
		read("trap")
		if up, err = upload(cartModule(t), schema.CheckStrict); err != nil || up.Version != 3 {
			t.Fatalf("replacing the trapping module: got %+v, %v; want version 3", up, err)
		}
		read("")
	})
}
