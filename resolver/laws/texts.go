package laws

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"dynamo/resolver"
)

// Within one call of a script, JSON.stringify returns the first text of some data again for equal data. A script that
// compares texts needs that. But one that hashes a sorted copy of an object which it has compared before gets the hash
// of the wrong text. So the check repeats some calls under other rules. If the result needs one text for equal data,
// and also depends on which one that is, then the text is data.

// textRule says which text equal data gets. It precedes the keyspace in a request; see plugins/js/stringify.h.
type textRule string

const (
	firstTexts textRule = ""
	ownTexts   textRule = "\x01" // each object keeps its text, as outside the store
	laterTexts textRule = "\x02" // the first text that differs takes the place of the first
)

// maxTextTests limits the merges that are repeated, and also the operations.
const maxTextTests = 16

// textProbe calls a script under a textRule.
type textProbe struct {
	module        *resolver.Module
	keyspace      string
	key           []byte
	maxValueBytes int
}

// textCall is a call of a script with its named arguments.
type textCall struct {
	names     []string
	arguments []value
	run       func(textRule) (resolver.Response, resolver.Outcome, error)
}

func (p textProbe) merge(ctx context.Context, a mergeArguments) textCall {
	var siblings []resolver.Sibling
	for i, v := range a {
		siblings = append(siblings, resolver.Sibling{Value: v.bytes, ContentType: v.ctype, TimeMs: uint64(i + 1), Ancestor: i == 0 && len(a) == 3})
	}
	return textCall{a.names(), a, func(rule textRule) (resolver.Response, resolver.Outcome, error) {
		return p.module.Merge(ctx, resolver.Request{Keyspace: string(rule) + p.keyspace, Key: p.key, Siblings: siblings}, p.maxValueBytes)
	}}
}

func (p textProbe) update(ctx context.Context, v value, op Operation) textCall {
	return textCall{[]string{"value", "op"}, []value{v, {bytes: op.Body}}, func(rule textRule) (resolver.Response, resolver.Outcome, error) {
		return p.module.Update(ctx, resolver.UpdateRequest{
			Keyspace: string(rule) + p.keyspace, Key: p.key, Value: resolver.Sibling{Value: v.bytes, ContentType: v.ctype},
			Operation: op.Body, ContentType: op.ContentType, TimeMs: 1, ID: "law-check/1",
		}, p.maxValueBytes)
	}}
}

// findReplacedText describes a call whose result has a text that JSON.stringify has replaced, or its hash. It returns
// "" if there is none.
func (c *checker) findReplacedText(bases []value) string {
	if c.opts.texts == nil || !bytes.Contains(c.opts.config, []byte("stringify")) {
		return ""
	}
	for _, call := range c.textCalls(bases) {
		if c.ctx.Err() != nil {
			break
		}
		if finding := call.test(); finding != "" {
			return finding
		}
	}
	return ""
}

func (c *checker) textCalls(bases []value) (calls []textCall) {
	if c.opts.isMerge3() || c.report.ThreeWay() {
		for a := range c.conflictsOf(bases) {
			calls = append(calls, c.opts.texts.merge(c.ctx, a))
			if len(calls) == maxTextTests {
				break
			}
		}
	} else {
		for i, v := range bases[:min(len(bases), maxTextTests)] {
			calls = append(calls, c.opts.texts.merge(c.ctx, mergeArguments{v, bases[(i+1)%len(bases)]}))
		}
	}
	ops := c.opts.Operations
	for i := range min(len(ops)*len(bases), maxTextTests) {
		calls = append(calls, c.opts.texts.update(c.ctx, bases[i/len(ops)], ops[i%len(ops)]))
	}
	return calls
}

func (t textCall) test() string {
	usual, _, err := t.run(firstTexts)
	if err != nil {
		return ""
	}
	differs := func(rule textRule) ([]byte, bool) {
		other, _, err := t.run(rule)
		return other.Payload, err == nil && !bytes.Equal(other.Payload, usual.Payload)
	}
	own, isChanged := differs(ownTexts)
	if !isChanged {
		return ""
	}
	if _, isTextData := differs(laterTexts); !isTextData {
		return ""
	}
	var example strings.Builder
	for i, name := range t.names {
		fmt.Fprintf(&example, "  %-6s  %s\n", name, excerptUpTo(t.arguments[i].bytes, "no value", maxExampleBytes))
	}
	return fmt.Sprintf(replacedText+"\n%s  result  %s\nIf each object keeps its own order, the result is\n          %s\n%s",
		&example, excerptUpTo(usual.Payload, "no value", maxExampleBytes), excerptUpTo(own, "no value", maxExampleBytes),
		"Within one call, equal data gets the text that it got first. For a text that you store or hash, "+
			"pass the names in their order, as in JSON.stringify(data, Object.keys(data).sort()). The list must also have the names of nested objects.")
}
