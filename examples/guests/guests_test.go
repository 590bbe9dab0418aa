// Package guests_test checks that the cart merge behaves identically in every language.
package guests_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/examples/cart-merge/cart"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/resolver"
)

type vector struct {
	Name     string   `json:"name"`
	Siblings []string `json:"siblings"`
	// Base64 holds siblings that are not valid text.
	Base64 []string `json:"siblings_base64"`
	// Ancestor is the siblings' common ancestor. New is set if the key had no previous value.
	Ancestor *string `json:"ancestor"`
	New      bool    `json:"new"`
	// Want is the merged value, or nil if the merge must be refused.
	Want *string `json:"want"`
}

func (v vector) request(t *testing.T) resolver.Request {
	t.Helper()
	values := make([][]byte, 0, len(v.Siblings)+len(v.Base64))
	for _, s := range v.Siblings {
		values = append(values, []byte(s))
	}
	for _, s := range v.Base64 {
		b, err := base64.StdEncoding.DecodeString(s)
		assert.OK(t, err)
		values = append(values, b)
	}
	req := request(values)
	req.New = v.New
	if v.Ancestor != nil {
		req = withAncestor(req, []byte(*v.Ancestor))
	}
	return req
}

func withAncestor(req resolver.Request, value []byte) resolver.Request {
	req.Siblings = slices.Insert(req.Siblings, 0, resolver.Sibling{Value: value, ContentType: cart.ContentType, Ancestor: true})
	return req
}

func request(values [][]byte) resolver.Request {
	req := resolver.Request{Keyspace: "carts", Key: []byte("alice")}
	for i, v := range values {
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: v, ContentType: cart.ContentType, TimeMs: uint64(i)})
	}
	return req
}

func vectors(t *testing.T) []vector {
	t.Helper()
	var out []vector
	assert.OK(t, json.Unmarshal(read(t, "testdata/vectors.json"), &out))
	if len(out) < 50 {
		t.Fatalf("only %d vectors", len(out))
	}
	return out
}

func read(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	assert.OK(t, err)
	return b
}

// buildModule runs command, replacing the argument OUT with an output path, and returns that file.
func buildModule(t testing.TB, env []string, command ...string) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), "cart.wasm")
	command[slices.Index(command, "OUT")] = out
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Env = append(os.Environ(), env...)
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", command, err, text)
	}
	return read(t, out)
}

// loadModules loads the committed modules and builds the Go ones, which are too large to commit.
func loadModules(t testing.TB) map[string]*resolver.Module {
	t.Helper()
	wasip1 := []string{"GOOS=wasip1", "GOARCH=wasm"}
	code := map[string][]byte{
		"Rust":           read(t, "rust/cart.wasm"),
		"C":              read(t, "c/cart.wasm"),
		"AssemblyScript": read(t, "assemblyscript/cart.wasm"),
		"Go":             buildModule(t, wasip1, "go", "build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w -buildid=", "-o", "OUT", "./go"),
		"Go, own parser": buildModule(t, wasip1, "go", "build", "-trimpath", "-buildvcs=false", "-buildmode=c-shared", "-ldflags=-s -w -buildid=", "-o", "OUT", "./go-parser"),
		"C, as command":  read(t, "c-command/cart.wasm"),
		"Go, as command": buildModule(t, wasip1, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w -buildid=", "-o", "OUT", "./command-go"),
	}
	// Use one runtime per module to compile in parallel. Go modules are slow under the race detector.
	out := map[string]*resolver.Module{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, c := range code {
		limits := resolver.DefaultLimits()
		limits.Fuel, limits.Timeout = 1<<40, time.Minute // a Go guest takes a few hundred million for 5000 SKUs
		r, err := resolver.New(resolver.Options{
			Limits: limits,
			Logger: slog.New(slog.DiscardHandler), CacheDir: testenv.ModuleCache(),
		})
		assert.OK(t, err)
		t.Cleanup(func() {
			if err := r.Close(context.WithoutCancel(t.Context())); err != nil {
				t.Error(err)
			}
		})
		wg.Go(func() {
			m, err := r.Load(t.Context(), c, nil)
			if err != nil {
				t.Errorf("%s: %v", name, err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[name] = m
		})
	}
	wg.Wait()
	if len(out) != len(code) {
		t.FailNow()
	}
	for name, m := range out {
		want := resolver.ABIFunction
		if strings.HasSuffix(name, "as command") {
			want = resolver.ABICommand
		}
		if m.Info().ABI != want {
			t.Errorf("%s: ABI = %v, want %v", name, m.Info().ABI, want)
		}
	}
	return out
}

// checkMerge runs a merge on every module. If want is nil, they must all refuse it.
func checkMerge(t *testing.T, all map[string]*resolver.Module, name string, req resolver.Request, want []byte) {
	t.Helper()
	for language, m := range all {
		got, _, err := m.Merge(t.Context(), req, 1<<20)
		switch {
		case want == nil:
			if resolver.CodeOf(err) != resolver.CodeGuestError || len(got.Payload) == 0 {
				t.Errorf("%s: %s: got %q, %v, want a refusal", language, name, got.Payload, err)
			}
		case err != nil:
			t.Errorf("%s: %s: %v", language, name, err)
		case got.Status != resolver.StatusValue || got.ContentType != cart.ContentType || !bytes.Equal(got.Payload, want):
			t.Errorf("%s: %s: got %v, %s, %q, want %q", language, name, got.Status, got.ContentType, got.Payload, want)
		}
	}
}

func TestLanguages(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go program as WebAssembly")
	}
	all := loadModules(t)
	t.Run("vectors", func(t *testing.T) {
		for _, v := range vectors(t) {
			var want []byte
			if v.Want != nil {
				want = []byte(*v.Want)
			}
			checkMerge(t, all, v.Name, v.request(t), want)
		}
	})
	// The native Go merge is the reference for random inputs.
	t.Run("random", func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 2))
		refused := 0
		const rounds = 150
		for i := range rounds {
			values := [][]byte{randomCart(r), randomCart(r), randomCart(r)}[:2+r.IntN(2)]
			if i%2 == 1 {
				values[0] = corrupt(r, values[0])
			}
			want, err := cart.Merge(values)
			if err != nil {
				refused++
				want = nil
			}
			checkMerge(t, all, fmt.Sprintf("%q", values), request(values), want)
		}
		if refused < rounds/10 || refused > rounds*9/10 {
			t.Errorf("%d of %d merges were refused, want 10%% to 90%%", refused, rounds)
		}
	})
	t.Run("random ancestors", func(t *testing.T) {
		r := rand.New(rand.NewPCG(3, 4))
		threeWay := 0
		const rounds = 200
		for i := range rounds {
			before, values := smallCart(r), [][]byte{smallCart(r), smallCart(r)}
			if i%4 == 3 {
				before = corrupt(r, before)
			}
			req := request(values)
			req.New = i%4 == 2
			if req.New {
				before = []byte(`{"items":{}}`)
			} else {
				req = withAncestor(req, before)
			}
			want, err := cart.MergeFrom(before, values[0], values[1])
			if err == nil {
				threeWay++
			} else if !errors.Is(err, cart.ErrAncestor) {
				want = nil // a sum is too large
			} else if want, err = cart.Merge(values); err != nil {
				t.Fatal(err)
			}
			checkMerge(t, all, fmt.Sprintf("%q, then %q", before, values), req, want)
		}
		if threeWay < rounds/2 || threeWay > rounds*9/10 {
			t.Errorf("%d of %d merges were three-way, want 50%% to 90%%", threeWay, rounds)
		}
	})
}

// BenchmarkMerge merges two carts natively and on a pooled instance of each module.
func BenchmarkMerge(b *testing.B) {
	all := loadModules(b)
	for _, skus := range []int{2, 5000} {
		carts := [][]byte{canonicalCart(skus, 0), canonicalCart(skus, 1)}
		req := request(carts)
		b.Run(fmt.Sprintf("native/%d", skus), func(b *testing.B) {
			for b.Loop() {
				if _, err := cart.Merge(carts); err != nil {
					b.Fatal(err)
				}
			}
		})
		for language, m := range all {
			b.Run(fmt.Sprintf("%s/%d", language, skus), func(b *testing.B) {
				for b.Loop() {
					if _, _, err := m.Merge(b.Context(), req, 1<<20); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// canonicalCart returns a cart with about 18 bytes per SKU. Seeds 0 and 1 have no SKU in common.
func canonicalCart(skus, seed int) []byte {
	var items []string
	for i := range skus {
		items = append(items, fmt.Sprintf(`"sku-%08d":%d`, 2*i+seed, i%97))
	}
	return []byte(`{"items":{` + strings.Join(items, ",") + `}}`)
}

// randomCart returns a cart with characters that languages tend to escape or sort differently.
func randomCart(r *rand.Rand) []byte {
	letters := []string{
		"a", "B", "é", "ß", "€", "😀", "\ue000", "\uffff", "\u2028", "\x7f", "/", " ", "<", `\"`, `\\`, `\/`, `\n`, `\b`, `\t`,
		`\u0000`, `\u001f`, `\u00E9`, `\u20ac`, `\ud83d\ude00`, `\uD800\uDC00`, `\u2029`,
	}
	var items []string
	for i := range r.IntN(8) {
		var sku strings.Builder
		for range r.IntN(4) {
			sku.WriteString(letters[r.IntN(len(letters))])
		}
		if r.IntN(3) > 0 {
			fmt.Fprintf(&sku, "%d", i) // makes duplicate SKUs rare
		}
		items = append(items, fmt.Sprintf(`"%s"%s:%s`, &sku, strings.Repeat(" ", r.IntN(2)), formatNumber(r, r.Uint64N(1<<53)>>r.IntN(54))))
	}
	return []byte(`{"items":{` + strings.Join(items, ",") + `}}`)
}

// smallCart draws from few SKUs and quantities, so that carts overlap.
func smallCart(r *rand.Rand) []byte {
	var items []string
	for _, i := range r.Perm(6)[:r.IntN(7)] {
		n := r.Uint64N(4)
		if r.IntN(16) == 0 {
			n = 1<<53 - 1 - n
		}
		items = append(items, fmt.Sprintf(`"%s":%s`, []string{"a", "b", "é", `\u00e9t\u00e9`, "eight bytes", "eight byte"}[i], formatNumber(r, n)))
	}
	return []byte(`{"items":{` + strings.Join(items, ",") + `}}`)
}

// formatNumber returns a random JSON representation of n, most often plain digits.
func formatNumber(r *rand.Rand, n uint64) string {
	digits := fmt.Sprint(n)
	zeros := strings.Repeat("0", r.IntN(20))
	switch r.IntN(10) {
	case 0:
		return digits + ".0" + zeros
	case 1:
		if n == 0 {
			return "-0"
		}
		return fmt.Sprintf("%s%se-%d", digits, zeros, len(zeros))
	case 2:
		return fmt.Sprintf("0.%s%sE+%d", zeros, digits, len(zeros)+len(digits))
	case 3:
		return fmt.Sprintf("%s.%s0e%02d", digits[:1], digits[1:], len(digits)-1)
	}
	return digits
}

// corrupt replaces, deletes or inserts one random byte.
func corrupt(r *rand.Rand, b []byte) []byte {
	i := r.IntN(len(b))
	alphabet := "\"\\{}:,0129.-+eEu \n\x00\x80\xc3\xed\xff"
	switch r.IntN(3) {
	case 0:
		b[i] = alphabet[r.IntN(len(alphabet))]
	case 1:
		b = slices.Delete(b, i, i+1)
	case 2:
		b = slices.Insert(b, i, alphabet[r.IntN(len(alphabet))])
	}
	return b
}
