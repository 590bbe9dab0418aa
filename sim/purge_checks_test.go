package sim

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"dynamo/node/schema"
)

// statusText returns the status of the resolver on a node, followed by all its strings that are Base64, decoded.
func (p polls) statusText(id string) string {
	p.Helper()
	status, err := p.Node(id).Resolvers().Status("polls")
	p.Must(err)
	text, err := json.Marshal(status)
	p.Must(err)
	for _, word := range regexp.MustCompile(`[\w+/=]+`).FindAllString(string(text), -1) {
		if decoded, err := base64.StdEncoding.DecodeString(word); err == nil {
			text = append(text, decoded...)
		}
	}
	return string(text)
}

func TestPurgedValueIsInNoCheck(t *testing.T) {
	for name, tc := range map[string]struct{ script, verdict string }{
		"lost change": {`export const merge3 = (base, older, newer) => ({ ...older, ...newer })`, "changes are lost"},
		"unrequested change": {
			`export const merge3 = (base, a, b) => ({ ...mergeFields([a, b], base), email: b.email + "!" })`, "neither side has changed",
		},
		// The condition keeps the check from shrinking the value out of its counterexample.
		"violation": {`export const merge = (v) => v.some((x) => x?.email === "ann@secret-value") ? { both: v } : mergeFields(v)`, "unlawful"},
		"error":     {`export const merge3 = (base, older) => { throw new Error(older.email) }`, "inconclusive"},
	} {
		t.Run(name, func(t *testing.T) {
			simulatePollsWithLawRounds(t, 4, func(p polls) {
				p.Must(p.change(schema.KeyspaceChange{Ancestors: new(true)}))
				keys := []string{"ann", "bob"}
				for _, key := range keys {
					p.race(key, `{"email":"`+key+`@secret-value","secret-name":1}`)
				}
				for _, u := range []schema.Upload{{Module: []byte(tc.script)}, {Module: []byte(tc.script + " // candidate"), Inactive: true}} {
					u.Media, u.Check = "text/javascript", schema.CheckWarn
					_, err := p.Node("n1").Resolvers().Upload(p.Ctx, "polls", u)
					p.Must(err)
				}
				if got := p.statusText("n1"); !strings.Contains(got, "secret") {
					p.Errorf("the node that made the check shows no example: %q", got)
				}
				if got := p.statusText("n2"); strings.Contains(got, "secret-value") {
					p.Errorf("the cluster metadata has a value: %q", got)
				}
				for _, key := range keys {
					p.history(http.MethodDelete, key)
				}
				p.Wait(time.Second)
				for _, id := range []string{"n1", "n2", "n3"} {
					if got := p.statusText(id); strings.Contains(got, "secret") || !strings.Contains(got, tc.verdict) {
						p.Errorf("%s after the purge: want %q and no value, got %q", id, tc.verdict, got)
					}
				}
			})
		})
	}
}
