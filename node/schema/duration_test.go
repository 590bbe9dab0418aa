package schema

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, "2w": 336 * time.Hour, "1.5d": 36 * time.Hour, "-1d12h": -36 * time.Hour, "0d": 0, "30m": 30 * time.Minute,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "7days", "7D", "1d5", "1d-5h", "1h1d", "106752d", "106751d24h", "2027-01-31T18:00:00Z"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q: got %s, want an error", text, got)
		}
	}
}
