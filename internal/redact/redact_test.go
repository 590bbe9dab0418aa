package redact

import "testing"

func TestPassword(t *testing.T) {
	for endpoint, want := range map[string]string{
		"":                               "",
		"http://host:7101/a@b":           "http://host:7101/a@b",
		"http://ci@host:7101":            "http://ci@host:7101",
		"host:7101":                      "host:7101",
		"http://ci:secret@host:7101/a@b": "http://ci:xxxxx@host:7101/a@b",
		"https://:se@cret@[::1]":         "https://:xxxxx@[::1]",
		"http://ci:se/cret@host:7101":    "http://ci:xxxxx@host:7101",
		"http://ci:12#cret@host:7101":    "http://ci:xxxxx@host:7101",
		"http://ci:se%cret@host":         "http://ci:xxxxx@host",
		"ci:se://cret@host:7101":         "ci:xxxxx@host:7101",
	} {
		if got := Password(endpoint); got != want {
			t.Errorf("%s: got %s, want %s", endpoint, got, want)
		}
	}
}
