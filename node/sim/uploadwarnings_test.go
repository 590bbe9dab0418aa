package sim

import (
	"strings"
	"testing"

	"dynamo/node/schema"
)

func TestUploadWarnsIfValidateHasNoEffect(t *testing.T) {
	const merge, validate = "export const merge3 = (base, older, newer) => newer\n", "merge3.validate = () => {}"
	simulatePolls(t, func(p polls) {
		for _, c := range []struct {
			script        string
			strict, warns bool
		}{{merge, false, false}, {merge + validate, false, true}, {merge + validate, true, false}} {
			p.Must(p.change(schema.KeyspaceChange{Strict: &c.strict}))
			up, err := p.Node("n1").Resolvers().Upload(p.Ctx, "polls", schema.Upload{Module: []byte(c.script), Media: "text/javascript"})
			p.Must(err)
			if strings.Contains(strings.Join(up.Warnings, "\n"), "is not strict") != c.warns {
				p.Errorf("%+v: got the warnings %q", c, up.Warnings)
			}
		}
	})
}
