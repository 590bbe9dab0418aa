package conflict

import (
	"log/slog"
	"strings"
	"testing"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/plugins/js"
	"dynamo/resolver"
)

func TestOperationThatDropsAField(t *testing.T) {
	const script = `
		const convert = ({ name, fax, ...doc }) => name === undefined ? doc : { ...doc, title: name }
		export const merge3 = (base, older, newer) => convert(newer)
		export const update = (doc, op) => ({ ...convert(doc), n: doc.n + op })`
	engine, err := js.Engine()
	if err != nil {
		t.Skip("SKIPPED: ", err)
	}
	f := newFixtureOf(t, engine, resolver.DefaultLimits())
	var log strings.Builder
	f.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	f.add([]byte(script))
	p := f.policy(config.PolicyResolver)
	p.Module = f.add(resolver.Manifest(engine, []byte(script)))
	json := func(text string) causal.Value {
		return causal.Value{Bytes: []byte(text), ContentType: "application/json"}
	}

	for _, c := range []struct {
		name, value, want string
		warns             bool
	}{
		{"only a rename", `{"n":1,"name":"Ann"}`, `{"n":2,"title":"Ann"}`, false},
		{"text beside a rename", `{"n":1,"name":"Ann","fax":"none"}`, `{"n":2,"title":"Ann"}`, true},
		{"text alone", `{"n":1,"title":"Ann","fax":"none"}`, "", false},
		{"number beside a rename", `{"n":1,"name":"Ann","fax":555}`, "", false},
	} {
		log.Reset()
		got, err := f.Update(t.Context(), p, []byte("k"), json(c.value), json("1"), "id")
		isRefused := err != nil && strings.Contains(err.Error(), "would lose data (fax was")
		if string(got.Bytes) != c.want || isRefused != (c.want == "") {
			t.Errorf("%s: got %s, %v; want %q", c.name, got.Bytes, err, c.want)
		}
		if warns := strings.Contains(log.String(), "fax was"); warns != c.warns {
			t.Errorf("%s: the log has %q", c.name, log.String())
		}
	}
}
