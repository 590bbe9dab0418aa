package fuel

import "testing"

func TestNameBeyondItsSection(t *testing.T) {
	for size := range byte(5) {
		module := append([]byte(header), sectionCustom, size, 4, 'n', 'a', 'm', 'e')
		if got := withContext(module, &Error{}).Name; got != "" {
			t.Errorf("section of %d bytes: got the function name %q, want none", size, got)
		}
	}
}
