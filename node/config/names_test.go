package config

import (
	"strings"
	"testing"
)

func TestIsKeyspaceName(t *testing.T) {
	for name, want := range map[string]bool{
		"a": true, "a-b_9": true, strings.Repeat("a", 63): true, strings.Repeat("a", 64): false,
		"": false, "A": false, "9a": false, "-a": false, "a.b": false, "ä": false, "a/b": false,
	} {
		if got := IsKeyspaceName(name); got != want {
			t.Errorf("IsKeyspaceName(%q) = %v, want %v", name, got, want)
		}
	}
}
