package resolvers

import "testing"

func TestMisspelledRule(t *testing.T) {
	values := [][]byte{[]byte(`{"sold":1,"told":1,"größe":1,"items":{"tea":{"qty":1}}}`)}
	for _, tc := range []struct {
		name, active, uploaded string
		want                   bool
	}{
		{"swapped letters", `{"sold":"sum"}`, `{"slod":"sum"}`, true},
		{"missing letter", `{"sold":"sum"}`, `{"sol":"sum"}`, true},
		{"doubled letter", `{"sold":"sum"}`, `{"solld":"sum"}`, true},
		{"letter of two bytes", `{"größe":"max"}`, `{"große":"max"}`, true},
		{"nested", `{"items.*.qty":"sum"}`, `{"itmes.*.qty":"sum"}`, true},
		{"two edits", `{"sold":"sum"}`, `{"sale":"sum"}`, false},
		{"the new field exists", `{"sold":"sum"}`, `{"told":"sum"}`, false},
		{"the old rule stays", `{"sold":"sum"}`, `{"slod":"sum","sold":"max"}`, false},
		{"the old rule was misspelled", `{"slod":"sum"}`, `{"sldo":"sum"}`, false},
		{"the rule is not new", `{"slod":"sum","sold":"sum"}`, `{"slod":"sum"}`, false},
		{"the active version has no rules", ``, `{"slod":"sum"}`, false},
	} {
		if got := misspelledRule([]byte(tc.active), []byte(tc.uploaded), values); (got != "") != tc.want {
			t.Errorf("%s: got %q, want a misspelling: %t", tc.name, got, tc.want)
		}
	}
}
