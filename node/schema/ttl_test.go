package schema

import (
	"encoding/json"
	"testing"
	"time"
)

func TestParseTTL(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "7d": 168 * time.Hour, "0s": 0, "90": 90 * time.Second, " 30m ": 30 * time.Minute, "1.5h": 90 * time.Minute, "876600h": time.Duration(MaxTTL),
	} {
		if got, err := ParseTTL(text); err != nil || got != TTL(want) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-1", "-0s", "+5s", "1.5", "7y", "1M", "5 s", "876601h", "99999999999999999999", "0.1ns", "1e3"} {
		if got, err := ParseTTL(text); err == nil {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func FuzzTTL(f *testing.F) {
	for _, seed := range []string{`600`, `"10h"`, `"1h0m0.5s"`, `"3us"`, `null`, `[]`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var ttl, again TTL
		if json.Unmarshal([]byte(text), &ttl) != nil {
			return
		}
		if b, _ := json.Marshal(ttl); json.Unmarshal(b, &again) != nil || again != ttl {
			t.Errorf("%s became %s", text, b)
		}
	})
}
