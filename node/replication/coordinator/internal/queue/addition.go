package queue

// A version stores the result of an operation, and a merge sees only how that differs from its input. An
// addition differs from any input by the same amount, so it can run without the key's value. Other operations
// cannot: removing an element from nothing is no change, and would be lost.

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
)

// valueUnknown is the answer to an operation that needs a value which no reachable node has.
func valueUnknown() error {
	return &problem.Error{
		Code: problem.QuorumUnmet, Retryable: true,
		Detail: "no reachable node has the key's value, so only additions can run; repeat the request through another node or later",
	}
}

// isAddition reports whether an operation, which has changed current to result, does not depend on the
// key's value. The host cannot see into a module, so it goes by the verbs of the built-in resolvers, and by
// what the operation makes of no value.
func (g *commitGroup) isAddition(ctx context.Context, ch classify.Change, id string, current, result causal.Value) bool {
	adds, removes := verbsOf(ch.Value.Bytes)
	switch {
	case isPatch(ch) || ch.Base != nil || removes || isEmpty(result):
		return false
	case current.Deleted || (adds && !result.SameContent(&current)):
		return true
	}
	alone, err := g.qs.Merger.Update(ctx, g.p.Policy, g.p.Target.Key, causal.Value{Deleted: true}, ch.Value, id)
	return err == nil && !isEmpty(alone)
}

func isPatch(ch classify.Change) bool {
	return strings.Contains(strings.ToLower(ch.Value.ContentType), "merge-patch")
}

// addsToSums reports whether an operation that has succeeded on current gets the flag [causal.Adds]. Merge rules take the
// verb add only for fields with the rule sum.
func (g *commitGroup) addsToSums(ch classify.Change, current causal.Value) bool {
	if ch.Base != nil || isPatch(ch) || g.p.HasExpired(current) {
		return false
	}
	return hasOnlyAdd(ch.Value.Bytes) && g.qs.Merger.IsRules(g.p.Policy)
}

// hasOnlyAdd reports whether an operation is a JSON object whose only member is "add". It allocates nothing.
func hasOnlyAdd(operation []byte) bool {
	rest, found := bytes.CutSuffix(bytes.TrimSpace(operation), []byte("}"))
	for _, token := range [...]string{"{", `"add"`, ":"} {
		if !found {
			return false
		}
		rest, found = bytes.CutPrefix(bytes.TrimSpace(rest), []byte(token))
	}
	return found && json.Valid(rest)
}

// verbsOf reports whether an operation is a JSON object with a verb that adds, and with one that removes.
func verbsOf(operation []byte) (adds, removes bool) {
	var verbs struct{ Add, Insert, See, Remove, Take json.RawMessage }
	if json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(operation, []byte("\uFEFF")))).Decode(&verbs) != nil {
		return false, false
	}
	isSet := func(verb json.RawMessage) bool { return len(verb) > 0 && string(verb) != "null" }
	adds = isSet(verbs.Add) || isSet(verbs.Insert) || isSet(verbs.See)
	// Some clients send all verbs, and leave the unused ones empty.
	removes = hasContent(verbs.Remove) || hasContent(verbs.Take)
	return adds, removes
}

// isEmpty reports whether v is a tombstone, or JSON with nothing but empty objects and arrays, such as
// {"items":{}}. A removal from no value gives that.
func isEmpty(v causal.Value) bool {
	return v.Deleted || (!hasContent(v.Bytes) && json.Valid(v.Bytes))
}

// hasContent reports whether JSON has a value other than null, objects and empty arrays. It does not decode the
// document, whose tree could be seventy times as large.
func hasContent(document []byte) bool {
	inString := false
	// expected is the character that makes the previous string a name, or the previous array empty.
	var expected byte
	for i := 0; i < len(document); i++ {
		switch c := document[i]; {
		case inString && c == '\\':
			i++
		case inString:
			inString = c != '"'
		case c <= ' ':
		case expected != 0 && c != expected:
			return true
		case c == expected:
			expected = 0
		case c == '"':
			inString, expected = true, ':'
		case c == '[':
			expected = ']'
		case strings.IndexByte("{},null", c) < 0:
			return true
		}
	}
	return expected != 0
}
