package hostile_test

import (
	"bytes"
	"testing"

	"dynamo/resolver/sandbox/hostile"
)

// The cases must be unique and deterministic.
func TestAttacks(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: builds every hostile module")
	}
	names := map[string]bool{}
	again := hostile.Attacks()
	for i, a := range hostile.Attacks() {
		if names[a.Name] || len(a.Module) == 0 || (a.Refused == "" && a.Clock && a.Fails != "fuel") {
			t.Errorf("case %q is a duplicate, empty or inconsistent", a.Name)
		}
		names[a.Name] = true
		if !bytes.Equal(a.Module, again[i].Module) {
			t.Errorf("case %q is not deterministic", a.Name)
		}
	}
}
