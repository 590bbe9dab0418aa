package api

import (
	"errors"
	"testing"
)

func TestQueryFlags(t *testing.T) {
	for text, want := range map[string]bool{"true": true, "True": true, "TRUE": true, "1": true, "false": false, "False": false, "0": false} {
		if got, err := (query{{"flag", text}}).boolean("flag", !want); got != want || err != nil {
			t.Errorf("%s: got %t, %v; want %t", text, got, err, want)
		}
	}
	for _, text := range []string{"", "2", "01", "t", "yes", "on", "None", "true "} {
		if _, err := (query{{"flag", text}}).boolean("flag", false); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestReadinessFlags(t *testing.T) {
	h := start(t, func(o *Options) { o.Quorum = func() error { return errors.New("no quorum") } })
	for text, status := range map[string]int{"True": 503, "1": 503, "False": 200, "0": 200, "all": 400} {
		h.do(t, "GET", "/readyz?quorum="+text, "").want(t, status)
	}
}
