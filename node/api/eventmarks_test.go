package api

import (
	"encoding/json"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/services/feed"
)

func TestEventWithoutValueHasMark(t *testing.T) {
	got, err := json.Marshal(changeEvent(&feed.Event{Key: []byte("k"), ETag: "e", Siblings: 2, Inexact: "legacy"}))
	assert.OK(t, err)
	if want := `{"key":"k","inexact":"legacy","etag":"e","deleted":false,"siblings":2}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
