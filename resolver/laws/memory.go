package laws

import (
	"bytes"
	"context"

	"dynamo/internal/fair"
	"dynamo/resolver"
)

// The entry points that have a module reserve the memory of their check; see [resolver.Module.ReserveForCheck]. The
// estimate is that for a resolver which changes every field. TestMemoryEstimate compares it with the heap.

const (
	// memoryPerByte covers the copies of a text in trees, normal keys, probes and their results.
	memoryPerByte = 12
	// memoryPerField covers its nodes in trees, and its entries in contents, changes and groups.
	memoryPerField = 500
)

// memoryOf estimates the memory that a check needs for one of its values.
func memoryOf(b []byte) int64 {
	// Each field follows one of these characters. Those in strings count too, which errs on the safe side.
	fields := bytes.Count(b, []byte(",")) + bytes.Count(b, []byte("[")) + bytes.Count(b, []byte("{"))
	return memoryPerByte*int64(len(b)) + memoryPerField*int64(fields)
}

func memoryOfSiblings(siblings ...resolver.Sibling) (total int64) {
	for _, s := range siblings {
		total += memoryOf(s.Value)
	}
	return total
}

// memoryToCompare returns the part of an estimate that a check needs to look for suspects.
func memoryToCompare(estimate int64) int64 { return estimate * 3 / 5 }

// memoryToExamine estimates the memory for the suspects of one call. The check keeps the contents of documents, which
// lack the members that all values share, and it probes one value at a time.
func memoryToExamine(documents [][]byte, inputs []value, result value) int64 {
	var different int64
	for _, d := range documents {
		different += memoryOf(d)
	}
	largest := memoryToProbe(result)
	for _, v := range inputs {
		largest = max(largest, memoryToProbe(v))
	}
	return memoryToCompare(different) + largest
}

// memoryToProbe estimates the memory for a variation of v, to which withTargets may add copies of nearly all of v.
func memoryToProbe(v value) int64 {
	copies := min(1+maxTargetBytes/max(len(v.bytes), 1), maxNames)
	return int64(1+copies) * memoryOf(v.bytes)
}

// reserveInSteps reserves the memory to compare the values of one call. A check that finds suspects exchanges it for
// the memory to examine them, up to most. With less than that, more checks can pass a large one that is confirming a loss.
func (c *checker) reserveInSteps(m *resolver.Module, keyspace string, toCompare, most int64) (release func(), _ error) {
	releaseCurrent := func() {}
	reserve := func(bytes int64) error {
		releaseCurrent() // two checks that each waited while holding memory could deadlock
		releaseCurrent = func() {}
		next, err := m.ReserveForCheck(c.ctx, keyspace, bytes, resolver.BriefCheck)
		if err == nil {
			releaseCurrent = next
		}
		return err
	}
	c.reserveToExamine = func(bytes int64) error { return reserve(min(bytes, most)) }
	return func() { releaseCurrent() }, reserve(toCompare)
}

// memoryOfSamples estimates the memory of Check, which has only the inputs and the result of one round parsed at a time.
func memoryOfSamples(samples [][]byte) int64 {
	const maxInputs = 5
	var total, largest int64
	for _, b := range samples {
		total, largest = total+memoryOf(b), max(largest, memoryOf(b))
	}
	return 2 * min(total, maxInputs*largest) // the result may have the data of all inputs
}

// reserveForSamples reserves the memory of Check. A full check gives up early, because one that begins just before its
// deadline would test almost nothing.
func reserveForSamples(ctx context.Context, m *resolver.Module, keyspace string, samples [][]byte, isQuick bool) (release func(), _ error) {
	if isQuick {
		return m.ReserveForCheck(ctx, keyspace, memoryOfSamples(samples), resolver.BriefCheck)
	}
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, fair.MaxWait(ctx))
		defer cancel()
	}
	return m.ReserveForCheck(ctx, keyspace, memoryOfSamples(samples), resolver.FullCheck)
}
