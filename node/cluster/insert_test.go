package cluster

import (
	"encoding/json"
	"testing"

	"dynamo/internal/assert"
)

func TestRingRecordKeepsItsBytes(t *testing.T) {
	for body, inserted := range map[string]bool{
		`{"members":[{"id":"n1","zone":"a","weight":1,"joined":1,"left":2}]}`:        false, // as release 0.6 writes it
		`{"members":[{"id":"n1","zone":"a","weight":1,"joined":1,"inserted":true}]}`: true,
	} {
		var c decodedRecords
		if !c.readRing(ringKey(1, "n1"), []byte(body)) || c.rings[0].history[0].Inserted != inserted {
			t.Fatalf("%s: got %+v", body, c.rings)
		}
		encoded, err := json.Marshal(newRingBody(c.rings[0].history))
		assert.OK(t, err)
		if string(encoded) != body {
			t.Errorf("got %s, want %s", encoded, body)
		}
	}
}
