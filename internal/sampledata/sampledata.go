// Package sampledata generates the values of benchmarks.
package sampledata

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
)

// orderCount is large enough that a store rarely finds two equal documents in one compressed block.
const orderCount = 8192

const titleWords = "red green blue black white steel cotton wooden small large travel kitchen garden office mug " +
	"lamp chair table cable charger bottle jacket shoe pencil notebook towel blanket basket knife plate"

// Orders returns JSON documents of exactly sizeBytes, which must be positive. Their field names repeat and their
// contents vary, so they compress like an application's records. Every call returns the same documents.
func Orders(sizeBytes int) [][]byte {
	rnd := rand.New(rand.NewPCG(1, 2))
	words := strings.Fields(titleWords)
	orders := make([][]byte, orderCount)
	for i := range orders {
		orders[i] = order(sizeBytes, words, rnd)
	}
	return orders
}

func order(sizeBytes int, words []string, rnd *rand.Rand) []byte {
	const afterLines, end = `],"reference":"`, `"}`
	linesEnd := sizeBytes - len(afterLines) - len(end)
	doc := fmt.Appendf(nil, `{"id":"%016x","lines":[`, rnd.Uint64())
	if len(doc) > linesEnd {
		return appendDigits(nil, sizeBytes, rnd) // too small for an order, but a number is JSON too
	}
	word := func() string { return words[rnd.IntN(len(words))] }
	for {
		line := fmt.Sprintf(`{"sku":"SKU-%07d","title":"%s %s %s","quantity":%d,"price_cents":%d,"currency":"EUR","gift":%t},`,
			rnd.IntN(10_000_000), word(), word(), word(), 1+rnd.IntN(5), rnd.IntN(20_000), rnd.IntN(10) == 0)
		if len(doc)+len(line) > linesEnd {
			break
		}
		doc = append(doc, line...)
	}
	doc = append(bytes.TrimSuffix(doc, []byte(",")), afterLines...)
	doc = appendDigits(doc, sizeBytes-len(doc)-len(end), rnd)
	return append(doc, end...)
}

// appendDigits leaves out 0, with which a JSON number must not start.
func appendDigits(b []byte, count int, rnd *rand.Rand) []byte {
	for range count {
		b = append(b, byte('1'+rnd.IntN(9)))
	}
	return b
}
