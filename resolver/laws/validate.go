package laws

import (
	"context"
	"slices"
	"strings"
	"unicode"

	"dynamo/resolver"
)

// Probe tests a value that a merge3 module has accepted as all three arguments, which may not have got past its early
// returns. loss describes data of the value that a conflict would lose, and refusal is the module's error if it cannot merge
// the value at all. Probe usually takes one call of the module.
func Probe(ctx context.Context, m *resolver.Module, keyspace string, key []byte, maxValueBytes int, v resolver.Sibling) (loss string, refusal error) {
	return newCallChecker(ctx, m, resolver.Request{Keyspace: keyspace, Key: key}, maxValueBytes).probeValue(valueOf(v))
}

func (c *checker) probeValue(v value) (loss string, refusal error) {
	// A call with a large value takes much of a request's time, so the search uses a part of it. That part may be
	// invalid, so only calls with the whole value can confirm a suspect.
	isLarge := len(v.bytes) > maxJSONBytes
	searched := v
	if isLarge {
		searched = v.shortened()
	}
	s := c.findSuspects(searched)
	if broken := c.findHiddenLoss(v, s.suspects); broken != nil {
		return broken.describeLoss(), nil
	}
	if s.isAccepted || isLarge {
		return "", nil
	}
	return "", c.refusalOf(v, s.failures)
}

// shortened returns a JSON value with only the first members of its long arrays and maps.
func (v value) shortened() value {
	const maxElements, maxMembers = 4, 32
	root, err := parseLarge(v.bytes)
	if err != nil {
		return v
	}
	root.walk("", func(container *tree, _ string) {
		if container.kind == '[' {
			container.children = container.children[:min(len(container.children), maxElements)]
			return
		}
		n := min(len(container.children), maxMembers)
		container.fields, container.children = container.fields[:n], container.children[:n]
	})
	v.bytes = root.append(nil)
	return v
}

// refusalOf returns the error with which the resolver refuses v, or nil if v may be valid. failures are the probes that
// have failed on v, while none with different sides has succeeded.
//
// That alone does not blame v: a checksum makes all invented sides invalid, and an order may be closed to changes. So the
// same error must occur if v meets the module's samples, and in a probe that succeeds on a sample.
func (c *checker) refusalOf(v value, failures []probeFailure) error {
	if len(c.opts.ownSamples) < 2 {
		return nil
	}
	a, b := v.withBytes(c.opts.ownSamples[0]), v.withBytes(c.opts.ownSamples[1])
	_, refusal := c.mergeInOrder(value{deleted: true}, a, v)
	if refusal == nil || isExhausted(refusal) {
		return nil
	}
	for _, pair := range [][2]value{{a, b}, {b, a}} {
		if _, err := c.mergeInOrder(pair[0], pair[1], v); !isSameError(err, refusal) {
			return nil
		}
	}
	if len(failures) == 0 { // v is not JSON, or has no pivot
		creations := probe{kind: equalCreations}
		_, err := c.runProbe(creations, v)
		failures = []probeFailure{{creations, err}}
	}
	blamesValue := func(failure probeFailure) bool {
		// The other probes choose their pivots anew for a sample.
		isComparable := failure.probe.kind == namedPivots || failure.probe.kind == equalCreations
		if !isComparable || !isSameError(failure.err, refusal) {
			return false
		}
		_, err := c.runProbe(failure.probe, a)
		return err == nil
	}
	if !slices.ContainsFunc(failures, blamesValue) {
		return nil
	}
	return refusal
}

// isSameError compares the texts of two errors without their digits, which may be the position of an argument in a script.
func isSameError(a, b error) bool {
	withoutDigits := func(err error) string {
		return strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	}
	return a != nil && b != nil && withoutDigits(a) == withoutDigits(b)
}
