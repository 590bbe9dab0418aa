package guests_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dynamo/examples/guests/parse"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/resolver"
)

// implementation is one way of merging the benchmark carts.
type implementation struct {
	name  string
	merge func(context.Context) ([]byte, error)
	// targetRatio is the target for its time relative to native-json, or 0 if there is none.
	targetRatio float64
}

// benchmarkCarts returns two carts of about 200 bytes with 11 SKUs in common.
func benchmarkCarts() [][]byte { return [][]byte{benchmarkCart(0), benchmarkCart(31)} }

func benchmarkCart(seed int) []byte {
	var b strings.Builder
	for i := range 12 {
		fmt.Fprintf(&b, `,"sku-%07d":%d`, i*31+seed, i+seed)
	}
	return []byte(`{"items":{` + b.String()[1:] + `}}`)
}

// nativeJSON is the merge of testdata/go-json, without WebAssembly.
func nativeJSON(values [][]byte) ([]byte, error) {
	type cart struct {
		Items map[string]uint64 `json:"items"`
	}
	merged := cart{map[string]uint64{}}
	for _, v := range values {
		var c cart
		if err := json.Unmarshal(v, &c); err != nil {
			return nil, err
		}
		for sku, n := range c.Items {
			merged.Items[sku] = max(merged.Items[sku], n)
		}
	}
	return json.Marshal(merged)
}

// implementations returns all implementations, with native-json first. A guest's merge includes all
// overhead: encoding, fuel metering, the timeout, the calls, decoding and resetting the instance.
func implementations(t testing.TB) []implementation {
	t.Helper()
	r, err := resolver.New(resolver.Options{Logger: slog.New(slog.DiscardHandler), CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	carts := benchmarkCarts()
	req := request(carts)
	configured := func(code, config []byte) func(context.Context) ([]byte, error) {
		m, err := r.Load(t.Context(), code, config)
		assert.OK(t, err)
		return func(ctx context.Context) ([]byte, error) {
			resp, _, err := m.Merge(ctx, req, 1<<20)
			if resp.Status == resolver.StatusSelect {
				return req.Siblings[resp.Index].Value, err
			}
			return resp.Payload, err
		}
	}
	guest := func(code []byte) func(context.Context) ([]byte, error) { return configured(code, nil) }
	gobuild := func(dir string) []byte {
		return buildModule(t, []string{"GOOS=wasip1", "GOARCH=wasm"}, "go", "build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w -buildid=", "-o", "OUT", dir)
	}
	lww, ok := plugins.Module("lww")
	if !ok {
		t.Fatal("no builtin:lww")
	}
	merger, ok := plugins.Module("json-merge")
	if !ok {
		t.Fatal("no builtin:json-merge")
	}
	all := []implementation{
		{"native-json", func(context.Context) ([]byte, error) { return nativeJSON(carts) }, 0},
		{"native-parser", func(context.Context) ([]byte, error) { return parse.Merge(carts) }, 0},
		{"c", guest(read(t, "c/cart.wasm")), 0.45},
		{"rules", configured(merger, []byte(`{"items.*":"sum"}`)), 0.6},
		{"c-command", guest(read(t, "c-command/cart.wasm")), 0.7},
		{"assemblyscript", guest(read(t, "assemblyscript/cart.wasm")), 0.75},
		{"rust", guest(read(t, "rust/cart.wasm")), 1.2},
		{"go-parser", guest(gobuild("./go-parser")), 9},
		{"go-json", guest(gobuild("./testdata/go-json")), 30},
		{"go-strict", guest(gobuild("./go")), 0},
		{"select-newest", guest(lww), 0.13},
	}
	if engine, err := js.Engine(); err == nil {
		all = append(all, implementation{"javascript", configured(engine, read(t, "../scripts/cart.js")), 10})
	}
	return all
}

// BenchmarkGuests merges two 200-byte carts with each implementation.
func BenchmarkGuests(b *testing.B) {
	all := implementations(b)
	for _, c := range all {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := c.merge(b.Context()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	for _, c := range all {
		if c.name != "c" && c.name != "rust" && c.name != "go-parser" {
			continue
		}
		for _, n := range []int{1, 4} {
			b.Run(fmt.Sprintf("parallel%d/%s", n, c.name), func(b *testing.B) { benchmarkParallel(b, n, c.merge) })
		}
	}
}

// benchmarkParallel distributes b.N merges over n goroutines.
func benchmarkParallel(b *testing.B, n int, merge func(context.Context) ([]byte, error)) {
	var left atomic.Int64
	left.Store(int64(b.N))
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if _, err := merge(b.Context()); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
