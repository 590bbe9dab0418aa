package client

import (
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/cputime"
)

func TestEventInSmallPiecesTakesLinearTime(t *testing.T) {
	data := strings.Repeat("x", 1<<20)
	events := newEventReader(iotest.OneByteReader(strings.NewReader("data: " + data + "\r\n\r\nid: 2\ndata: y\n\n")))
	check := cputime.Limit(t, time.Second)
	for _, want := range []string{data, "y"} {
		e, err := events.next()
		assert.OK(t, err)
		if string(e.data) != want {
			t.Errorf("got %d bytes, want %d", len(e.data), len(want))
		}
	}
	check("reading an event of 1 MiB byte by byte")
}
