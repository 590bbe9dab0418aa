package versions

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestEnlargeJSON(t *testing.T) {
	for _, c := range []struct{ value, has string }{
		{`{"todos":[{"id":"x","n":1,"done":true}],"owner":"ann"}`, `{"done":true,"id":"xs0","n":0},{"done":true,"id":"xs1","n":1}`},
		{`{"items":{"apple":2}}`, `"apples1":1`},
		{`["b",1]`, `"b",1,"bs0",1,"bs2",3`},
		{`{"a":[{"n":[1,null],"t":{"<é\"":"\\"}}]}`, `{"n":[2,null],"t":{"\u003cé\"":"\\s2"}}`},
		{`{"p":{"x":9007199254740993},"n":{}}`, `"x":9007199254740993,"xs0":0`},
	} {
		for _, size := range []int{1000, 50_000} {
			got := enlargeJSON([]byte(c.value), size, "s")
			if len(got) > size || len(got) < size-100 || !json.Valid(got) || !strings.Contains(string(got), c.has) {
				t.Errorf("%s in %d bytes: %d, %.200s", c.value, size, len(got), got)
			}
		}
	}
	for _, none := range []string{"7", `"text"`, "{}", "[]", "no JSON", `{"a":1} {"b":2}`, ""} {
		if got := enlargeJSON([]byte(none), 1000, "s"); got != nil {
			t.Errorf("%s became %.100s", none, got)
		}
	}
}

func BenchmarkEnlargeJSON(b *testing.B) {
	value := []byte(`{"todos":[{"id":"x","n":1,"done":true}],"owner":"ann"}`)
	b.SetBytes(1 << 20)
	for b.Loop() {
		enlargeJSON(value, 1<<20, "s")
	}
}
