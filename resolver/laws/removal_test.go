package laws

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

// checkerFor returns the checker of a merge3 that returns edit(newer), and the result of that for v.
func checkerFor(t assert.T, edit func([]byte) ([]byte, error), v value) (c *checker, out value) {
	t.Helper()
	merge := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		b, err := edit(in[len(in)-1].Value)
		return resolver.Response{Payload: b}, err
	}
	c = &checker{ctx: context.Background(), merge: merge, opts: Options{Quick: true, Features: resolver.FeatureMerge3, MergeNew: merge}}
	out, err := c.selfMerge(v)
	assert.OK(t, err)
	return c, out
}

// A module with structs refuses unknown fields, other types and large numbers, and omits empty collections.
func TestRemovalByTypedModule(t *testing.T) {
	type arrow struct {
		From    string `json:"from"`
		To      string `json:"to"`
		Deleted bool   `json:"deleted,omitempty"`
		Tries   int8   `json:"tries,omitempty"`
	}
	type diagram struct {
		Boxes   map[string]int   `json:"boxes,omitempty"`
		Arrows  map[string]arrow `json:"arrows,omitempty"`
		Removed []string         `json:"removed,omitempty"`
		Legend  *arrow           `json:"legend"`
	}
	prune := func(b []byte) ([]byte, error) {
		var d diagram
		decoder := json.NewDecoder(bytes.NewReader(b))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&d); err != nil {
			return nil, err
		}
		for _, id := range d.Removed {
			delete(d.Arrows, id)
		}
		maps.DeleteFunc(d.Arrows, func(_ string, a arrow) bool {
			return a.Deleted || a.Tries > 3 || d.Boxes[a.From] == 0 || d.Boxes[a.To] == 0
		})
		d.Legend = nil
		return json.Marshal(d)
	}
	for text, want := range map[string]string{
		`{"boxes":{"a":1,"b":2},"arrows":{"e":{"from":"a","to":"b","deleted":true}}}`:  "",
		`{"boxes":{"a":1,"b":2},"arrows":{"e":{"from":"a","to":"b","tries":9}}}`:       "",
		`{"boxes":{"a":1,"b":2},"arrows":{"e":{"from":"a","to":"b"}},"removed":["e"]}`: "",
		`{"boxes":{"a":1},"arrows":{"e":{"from":"b","to":"c"}}}`:                       "",
		`{"boxes":{},"arrows":{"e":{"from":"b","to":"c"}}}`:                            "",
		`{"arrows":{"e":{"from":"b","to":"c"}}}`:                                       "",
		`{"boxes":{"a":1,"b":2},"legend":{"from":"a","to":"b"}}`:                       "legend.from",
	} {
		v := newValue([]byte(text))
		c, out := checkerFor(t, prune, v)
		c.opts.ownSamples = samplesFrom(`{"boxes":{"x":1}}`)
		loss := c.lossOf(v, out)
		if got, _, _ := strings.Cut(loss, " "); got != want {
			t.Errorf("%s: got the loss %q, want one of %q", text, loss, want)
		}
	}
}

// drawTree draws JSON whose keys are repeated, empty, or look like paths.
func drawTree(t *rapid.T, kind byte, depth int) *tree {
	node := &tree{kind: kind}
	switch kind {
	case '"':
		node.text = rapid.SampledFrom([]string{"", "a", "b", "2026-03-01", "7", "\xe9"}).Draw(t, "text")
	case '0':
		node.text = rapid.SampledFrom([]string{"0", "-3", "0.5", "1e9", "1700000000000"}).Draw(t, "number")
	case 'v':
		node.text = rapid.SampledFrom([]string{"true", "false", "null"}).Draw(t, "word")
	default:
		for range rapid.IntRange(0, min(3, depth)).Draw(t, "members") {
			if kind == '{' {
				node.fields = append(node.fields, rapid.SampledFrom([]string{"a", "b", "id", "", "a.b", "a[]"}).Draw(t, "key"))
			}
			node.children = append(node.children, drawTree(t, rapid.SampledFrom([]byte(`{{["0v`)).Draw(t, "kind"), depth-1))
		}
	}
	return node
}

// dropping returns an edit that drops each member for which isDropped is true.
func dropping(isDropped func(parent *tree, i int) bool) func([]byte) ([]byte, error) {
	return func(b []byte) ([]byte, error) {
		root, err := parseLarge(b)
		if err != nil {
			return nil, err
		}
		root.walk(path{}, func(parent *tree, _ path) {
			for i := len(parent.children) - 1; i >= 0; i-- {
				if isDropped(parent, i) {
					parent.drop(i)
				}
			}
		})
		return root.append(nil), nil
	}
}

func TestNoVariationExcusesForgottenField(t *testing.T) {
	forget := dropping(func(parent *tree, i int) bool { return parent.kind == '{' && parent.fields[i] == "billing" })
	rapid.Check(t, func(t *rapid.T) {
		root, billing := drawTree(t, '{', 4), drawTree(t, '{', 2)
		billing.set("city", &tree{kind: '"', text: "Ulm"})
		root.set("billing", billing)
		v := newValue(root.append(nil))
		c, out := checkerFor(t, forget, v)
		if loss := c.lossOf(v, out); !strings.HasPrefix(loss, "billing") || c.merges > 400 {
			t.Errorf("%s: got the loss %q after %d calls", v.bytes, loss, c.merges)
		}
	})
}

// All nodes must reach the same verdict. The resolver drops members at random, so that the check takes all its paths.
func TestCheckOfErraticRemovalsIsRepeatable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		salt := rapid.Byte().Draw(t, "salt")
		edit := dropping(func(parent *tree, i int) bool {
			h := fnv.New32a()
			_, _ = h.Write(parent.children[i].append([]byte{salt}))
			return h.Sum32()>>8%3 == 0
		})
		v := newValue(drawTree(t, rapid.SampledFrom([]byte("{[")).Draw(t, "root"), 4).append(nil))
		verdict := func() string {
			c, out := checkerFor(t, edit, v)
			isKept, isKeptInProbes := c.checkKept(&v, []value{v, v}, out) == nil, c.findHiddenLoss(v, c.findSuspects(v)) == nil
			return fmt.Sprint(isKept, isKeptInProbes, c.findOtherShape([]value{v}), c.merges)
		}
		if first, second := verdict(), verdict(); first != second {
			t.Errorf("%s: got %s, and then %s", v.bytes, first, second)
		}
	})
}

func TestSpellingsHaveTheSameData(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		root := drawTree(t, '{', 3)
		root.set("text", &tree{kind: '"', text: rapid.String().Draw(t, "text")})
		v := newValue(root.append(nil))
		if other := (spelling{spaces: true, reversed: true, escape: true}).apply(v); !EqualJSON(v.bytes, other.bytes) {
			t.Errorf("%s became %s", v.bytes, other.bytes)
		}
	})
}
