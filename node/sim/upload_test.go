package sim

import (
	"context"
	"strings"
	"testing"

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// A module that always traps breaks no law, but it is rejected if the active version can merge the
// stored conflicts. With CheckWarn, it is activated with a warning.
func TestUploadRejectsRegression(t *testing.T) {
	inLawBubble(t, 3, 43, func(*config.Limits) {}, func(t *testing.T, ctx context.Context, c *Cluster) {
		traps := moduleWithMerge(nil, 0x00)
		upload := func(module []byte, mode string) (schema.ResolverUpload, error) {
			return c.Node("n1").Resolvers().Upload(ctx, "notes", schema.Upload{Module: module, Check: mode})
		}
		read := func(want string) {
			t.Helper()
			a := get(t, ctx, c, "n2", "notes", "cart", coordinator.Options{})
			if got := a.ResolverError; got != want || (a.Value != nil) != (want == "") {
				t.Fatalf("got %+v, want resolver error %q", a, want)
			}
		}
		if _, err := upload(cartModule(t), schema.CheckStrict); err != nil {
			t.Fatal(err)
		}
		put(t, ctx, c, "n1", "notes", "cart", apples, "", coordinator.Options{W: coordinator.QuorumAll})
		put(t, ctx, c, "n2", "notes", "cart", pears, "", coordinator.Options{W: coordinator.QuorumAll})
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
	}, keyspace("notes", config.PolicySiblings))
}

// An upload reports the largest value size that the module can merge within its fuel limit, so that
// the author knows before readers get siblings.
func TestUploadReportsMaxValueSize(t *testing.T) {
	lowFuel := func(l *config.Limits) { l.ResolverFuel = 5_000_000 }
	inLawBubble(t, 3, 45, lowFuel, func(t *testing.T, ctx context.Context, c *Cluster) {
		for _, want := range []bool{false, true} {
			up, err := c.Node("n1").Resolvers().Upload(ctx, "notes", schema.Upload{Module: cartModule(t), Inactive: true, Measure: true})
			if err != nil || (up.Fits != nil) != want {
				t.Fatalf("Upload = %+v, %v; want a size estimate: %t", up, err, want)
			}
			if want && (up.Fits.Bytes < 16<<10 || up.Fits.Bytes > 512<<10 || up.Fits.Limit != "fuel") {
				t.Errorf("got %+v, want 16 to 512 KiB, limited by fuel", up.Fits)
			}
			put(t, ctx, c, "n1", "notes", "cart", apples, "", coordinator.Options{})
			put(t, ctx, c, "n1", "notes", "cart", pears, "", coordinator.Options{})
		}
	}, keyspace("notes", config.PolicySiblings))
}

func TestUploadDeadlineDuringCompilation(t *testing.T) {
	inBubble(t, 1, 47, func(t *testing.T, ctx context.Context, c *Cluster) {
		u := schema.Upload{Module: cartModule(t), Check: schema.CheckOff}
		expired, cancel := context.WithTimeout(ctx, 0)
		defer cancel()
		if _, err := c.Node("n1").Resolvers().Upload(expired, "notes", u); !isCode(err, problem.NotReady) || !strings.Contains(err.Error(), "still being compiled") {
			t.Fatalf("got %v, want not_ready because the module is still being compiled", err)
		}
		if _, err := c.Node("n1").Resolvers().Upload(ctx, "notes", u); err != nil {
			t.Fatal(err)
		}
	}, config.Keyspace{Name: "notes", N: 1, R: 1, W: 1, Conflict: config.PolicySiblings, Durability: config.DurabilitySync, MaxValueBytes: 1 << 20})
}
