package sampledata

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
)

func TestOrdersAreJSONOfTheGivenSize(t *testing.T) {
	for _, size := range []int{1, 50, 51, 52, 165, 1024} {
		for _, doc := range Orders(size) {
			if len(doc) != size || !json.Valid(doc) {
				t.Fatalf("got %d bytes, want %d bytes of JSON: %s", len(doc), size, doc)
			}
		}
	}
}

func TestOrdersCompressModerately(t *testing.T) {
	var plain, compressed int
	for docs := range slices.Chunk(Orders(1024), 8) {
		block := bytes.Join(docs, nil)
		plain += len(block)
		compressed += len(s2.EncodeSnappy(nil, block))
	}
	if ratio := float64(compressed) / float64(plain); ratio < 0.35 || ratio > 0.45 {
		t.Errorf("blocks of 8 KiB compress to %.2f of their size, want about 0.4", ratio)
	}
}
