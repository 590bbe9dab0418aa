package yjs

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

var histories = flag.Int("yjs", 0, "the number of random histories on which to compare Content with the npm package")

// Updates of client 1 to the root type t.
const (
	tea = "\x01\x01\x01\x00\x04\x01\x01t\x03tea\x00"
	// teaWithoutE deletes one character of tea.
	teaWithoutE = "\x01\x01\x01\x00\x04\x01\x01t\x03tea\x01\x01\x01\x01\x01"
	// paragraph is an XML element with a text.
	paragraph = "\x01\x03\x01\x00\x07\x01\x01t\x03\x01p\x07\x00\x01\x00\x06\x04\x00\x01\x01\x02hi\x00"
)

func TestContent(t *testing.T) {
	// Each of many clients inserts at the start, so that each search passes all earlier items.
	var crowd strings.Builder
	crowd.WriteString("\x80\x40") // 8192 clients
	for client := range 8192 {
		crowd.Write([]byte{1, byte(client) | 128, byte(client >> 7), 0, contentString, 1, 1, 't', 1, 'x'})
	}
	crowd.WriteByte(0)

	for _, c := range []struct{ name, update, want string }{
		{"text", tea, "map[t:tea]"},
		{"deletion", teaWithoutE, "map[t:ta]"},
		{"XML", paragraph, "map[t:<p>hi</p>]"},
		{"map", "\x01\x01\x01\x00\x28\x01\x01t\x01k\x01\x7d\x47\x00", "map[t:map[k:-7]]"},
		{"concurrent insertions", "\x02\x01\x02\x00\x04\x01\x01t\x04milk" + tea[1:], "map[t:teamilk]"},
		{"empty document", "\x00\x00", ""},
		{"not Yjs", "hello", ""},
		{"truncated", tea[:len(tea)-1], ""},
		{"trailing byte", tea + "\x00", ""},
		{"earlier edits missing", "\x01\x01\x01\x05\x04\x01\x01t\x03tea\x00", ""},
		{"neighbour missing", "\x01\x01\x01\x00\x84\x02\x00\x01x\x00", ""},
		{"own neighbour", "\x01\x01\x01\x00\x84\x01\x00\x01x\x00", ""},
		{"too much work", crowd.String(), ""},
	} {
		got := ""
		if roots, ok := Content([]byte(c.update)); ok {
			got = fmt.Sprint(roots)
		}
		if got != c.want {
			t.Errorf("%s: got %.100q, want %q", c.name, got, c.want)
		}
	}
}

func TestContentAgainstNPM(t *testing.T) {
	if *histories == 0 {
		t.Skip("needs the npm package yjs: run make bundles-check")
	}
	script, err := os.ReadFile("../../../../plugins/testdata/yjs.mjs")
	assert.OK(t, err)
	cmd := exec.CommandContext(t.Context(), "node", "--input-type=module", "-e", string(script))
	cmd.Dir = "../../../../client/js" // for its node_modules
	cmd.Stdin, cmd.Stderr = strings.NewReader(fmt.Sprintf(`{"documents":%d}`, *histories)), os.Stderr
	out, err := cmd.Output()
	assert.OK(t, err)
	var documents []struct {
		Update  []byte
		Content any
	}
	if err := json.Unmarshal(out, &documents); err != nil || len(documents) != *histories {
		t.Fatalf("got %d documents: %v", len(documents), err)
	}
	for i, d := range documents {
		roots, _ := Content(d.Update)
		text, err := json.Marshal(roots)
		assert.OK(t, err)
		var got any
		assert.OK(t, json.Unmarshal(text, &got))
		if !reflect.DeepEqual(got, d.Content) {
			t.Errorf("seed %d:\ngot  %q\nwant %q", i+1, got, d.Content)
		}
	}
}

func FuzzContentIsJSON(f *testing.F) {
	for _, update := range []string{tea, teaWithoutE, paragraph} {
		f.Add([]byte(update))
	}
	f.Fuzz(func(t *testing.T, update []byte) {
		roots, _ := Content(update)
		if _, err := json.Marshal(roots); err != nil {
			t.Error(err)
		}
	})
}
