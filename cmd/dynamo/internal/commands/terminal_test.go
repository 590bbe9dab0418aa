package commands_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/cmd/dynamo/internal/commands"
)

type screen struct {
	strings.Builder
	isTerminal bool
}

func (s *screen) IsTerminal() bool { return s.isTerminal }

func TestTextOfUsersStaysText(t *testing.T) {
	const title, inJSON, quoted, escaped = "\x1b]0;x\a", `\u001b]0;x\u0007`, `"\x1b]0;x\a"`, `\x1b]0;x\x07`
	const keys = `{"keys":[{"key":"` + inJSON + `"},{"key":"eve\nann"},{"key":"zoë"}]}`
	node := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/kv/ks":       clitest.RespondWith(keys),
		"GET /v1/history/ks":  clitest.RespondWith(keys),
		"GET /v1/kv/ks/title": clitest.RespondWith(title),
		"GET /v1/kv/ks/lines": clitest.RespondWith("a\tb\r\nc\n"),
		"GET /v1/kv/ks/siblings": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusMultipleChoices)
			fmt.Fprintf(w, `{"context":"c","siblings":[{"value_base64":%q,"content_type":"%s"},{"value_base64":"eA=="}]}`, base64.StdEncoding.EncodeToString([]byte(title)), inJSON)
		},
		"PUT /v1/kv/ks/k": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusUnprocessableEntity)
			fmt.Fprint(w, `{"status":422,"code":"invalid_value","detail":"field `+inJSON+`"}`)
		},
		"GET /v1/keyspaces/ks/resolver": clitest.RespondWith(`{"quarantine":{"reason":"` + inJSON + `"}}`),
	})
	for _, tc := range []struct{ command, terminal, pipe, message string }{
		{"kv list ks", quoted + "\n" + `"eve\nann"` + "\nzoë\n", title + "\neve\nann\nzoë\n", `key "eve\nann" has a line break`},
		{"kv history ks", quoted + "\n" + `"eve\nann"` + "\nzoë\n", title + "\neve\nann\nzoë\n", `key "eve\nann" has a line break`},
		{"kv get ks title", quoted + "\n", title, ""},
		{"kv get ks lines", "a\tb\r\nc\n", "a\tb\r\nc\n", ""},
		{"kv get ks siblings", quoted + "\nx\n", title + "\nx\n", "bytes " + escaped},
		{"kv put ks k v", "", "", "field " + escaped},
		{"resolver show ks", escaped, title, ""},
	} {
		for isTerminal, want := range map[bool]string{true: tc.terminal, false: tc.pipe} {
			out, errs := &screen{isTerminal: isTerminal}, &screen{isTerminal: isTerminal}
			commands.Run(t.Context(), commands.Build{}, append(strings.Fields(tc.command), "--endpoint", node.URL), nil, out, errs)
			hasMessage := isTerminal || strings.Contains(errs.String(), tc.message)
			if !strings.Contains(out.String(), want) || !hasMessage || strings.Contains(errs.String(), "\x1b") {
				t.Errorf("%s (terminal: %t): got %q and %q, want %q and %q", tc.command, isTerminal, out, errs, want, tc.message)
			}
		}
	}
}
