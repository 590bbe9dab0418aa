package route

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
)

func TestHealthModel(t *testing.T) {
	cases, err := os.ReadFile("../../testdata/health.txt")
	assert.OK(t, err)
	milliseconds := func(text string) time.Duration {
		d, err := time.ParseDuration(text + "ms")
		assert.OK(t, err)
		return d
	}
	h := &health{}
	for i, line := range strings.Split(string(cases), "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			h = &health{}
			continue
		}
		now := time.Unix(0, 0).Add(milliseconds(words[0]))
		kind := Kind(slices.Index([]string{"untimed", "read", "write", "queued", "bulk"}, words[2]))
		state := State(slices.Index([]string{"healthy", "overdue", "unavailable", "unreachable"}, words[2]))
		var got, want any
		switch words[1] {
		case "sent":
			h.sent(now, kind)
		case "served":
			h.served(kind, milliseconds(words[3]))
		case "failed":
			h.failed(now, state)
		case "probed":
			h.probed(now, state)
		case "state":
			got, want = h.state(now), state
		case "copy":
			got, want = h.copyDelay(kind), milliseconds(words[3])
		default:
			got, want = strconv.FormatBool(h.startProbe(now)), words[2]
		}
		if got != want {
			t.Errorf("line %d, %q: got %v", i+1, line, got)
		}
	}
}
