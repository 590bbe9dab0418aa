package bulk

import (
	"bytes"
	"encoding/json"
	"testing"

	"pgregory.net/rapid"
)

func TestObjectEncoderMatchesEncodingJSON(t *testing.T) {
	text := rapid.OneOf(rapid.String(), rapid.SampledFrom([]string{"", "a", "B", "<&>\x7f", "\u2028", "\u2029", "\xff", "\ufffd", `\`, `"`, "\b"}))
	rapid.Check(t, func(t *rapid.T) {
		var columns []column
		for _, name := range rapid.SliceOfN(text, 0, 6).Draw(t, "names") {
			columns = append(columns, column{name: name})
		}
		e := newObjectEncoder(columns)
		for range 3 {
			e.reset()
			object := map[string]any{}
			for i, c := range columns {
				switch value := rapid.SampledFrom([]string{"absent", "text", "null", "-1.50"}).Draw(t, "value"); value {
				case "absent":
				case "text":
					value = text.Draw(t, "text")
					e.setText(i, value)
					object[c.name] = value
				default:
					e.setJSON(i, value)
					object[c.name] = json.RawMessage(value)
				}
			}
			var want bytes.Buffer
			if err := newEncoder(&want).Encode(object); err != nil {
				t.Fatal(err)
			}
			if got := string(e.encode()) + "\n"; got != want.String() {
				t.Fatalf("got %q, want %q", got, &want)
			}
		}
	})
}
