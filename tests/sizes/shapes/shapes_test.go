package shapes

import (
	"encoding/json"
	"testing"
)

func TestShapesAreJSONOfTheirSize(t *testing.T) {
	for _, s := range All() {
		for _, size := range []int{3000, 30_000, 1 << 20} {
			doc := s.Document(size, 1)
			if len(doc) < size*3/4 || len(doc) > size+200 || (s.Name != "too deep" && !json.Valid([]byte(doc))) {
				t.Errorf("%s: got %d bytes, want JSON of about %d: %.100q", s.Name, len(doc), size, doc)
			}
		}
	}
}
