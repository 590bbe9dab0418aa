package watch

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/delta"
	"dynamo/node/schema"
)

func (c cluster) testDeltas(t *testing.T) {
	const key = "edited"
	c.awaitMetric(t, "n1", "dynamo_watchers", 0)
	withDeltas := c.openRaw(t, "n1", "latest", url.Values{"key": {key}, "deltas": {"true"}})
	withValues := c.openRaw(t, "n1", "latest", url.Values{"key": {key}, "values": {"true"}})
	withDeltas.keysUntil("ready", "")
	withValues.keysUntil("ready", "")
	unseen := open(t, c.Client("n1"), "latest", client.WatchOptions{Keys: []string{key}, Values: true}).ready()

	var received []byte
	deltas := 0
	// A watcher that is still catching up can get some whole values besides the first.
	for i := 0; deltas < 5; i++ {
		if i == 200 {
			t.Fatalf("only %d of %d edits came as deltas", deltas, i)
		}
		value := []byte(strings.Repeat("0123456789", 1000) + fmt.Sprint(i))
		_, err := c.Client().Put(t.Context(), "latest", key, value, client.CallOptions{Replace: true})
		assert.OK(t, err)
		for !bytes.Equal(received, value) {
			switch e := withDeltas.next().change; {
			case e.Delta != nil && e.Value == nil:
				received, err = delta.Apply(received, e.Delta)
				assert.OK(t, err)
				deltas++
			case e.Value != nil:
				received = *e.Value
			}
		}
		for found := false; !found; {
			e := withValues.next().change
			if e.Delta != nil {
				t.Fatal("a watch without deltas=true got a delta")
			}
			found = e.Value != nil && bytes.Equal(*e.Value, value)
		}
		e := unseen.await(func(e client.Event) bool { return bytes.Equal(e.Value.Bytes, value) })
		data := schema.ChangeEvent{ListedKey: schema.ListedKey{Answer: &schema.Answer{}}}
		assert.OK(t, json.Unmarshal(e.Data, &data))
		if data.Delta != nil || data.Value == nil || !bytes.Equal(*data.Value, value) {
			t.Errorf("the data of an event is not whole: %.200s", e.Data)
		}
	}
}
