package commands_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/sizes/shapes"
)

// TestShapes sends the table of package shapes through each path on which a command reads a user's JSON or YAML.
func TestShapes(t *testing.T) {
	// runner returns the arguments of a command that reads a document.
	type runner func(t *testing.T, s shapes.Shape, size int) (args []string)
	importing := func(format string, flags ...string) runner {
		return func(t *testing.T, s shapes.Shape, size int) []string {
			file := clitest.WriteFile(t, "in.json", fmt.Sprintf(format, s.Value(size, "1")))
			return append([]string{"import", "ks", file, "--dry-run"}, flags...)
		}
	}
	// withValue runs a command against a node that has one key.
	withValue := func(args ...string) runner {
		return func(t *testing.T, s shapes.Shape, size int) []string {
			value := []byte(s.Document(size, 1))
			listed := schema.ListedKey{Key: new("k"), Answer: &schema.Answer{Value: &value, ContentType: "application/json", Count: 1}}
			page, err := json.Marshal(schema.KeyList{Keys: []any{listed}})
			assert.OK(t, err)
			node := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
				"GET /v1/keyspaces/ks": clitest.RespondWith(clitest.KeyspaceJSON),
				"GET /v1/cluster":      clitest.RespondWith(`{"id":"c"}`),
				"GET /v1/kv/ks":        clitest.RespondWith(string(page)),
				"GET /v1/kv/ks/k":      clitest.RespondWith(string(value)),
			})
			return append([]string{"--endpoint", node.URL}, args...)
		}
	}
	merging := func(t *testing.T, s shapes.Shape, size int) []string {
		file := func(version int) string { return clitest.WriteFile(t, "value.json", s.Document(size, version)) }
		return []string{"resolver", "run", clitest.WriteFile(t, "rules.yaml", "n: sum"), file(2), file(3), "--ancestor", file(1)}
	}
	for _, c := range []struct {
		name                string
		args                runner
		refusesAll, isQuick bool
	}{
		{name: "import", args: importing(`{"id":1,"x":%s}`, "--key", "id"), isQuick: true},
		{name: "import without the key", args: importing(`{"x":%s}`, "--key", "id"), refusesAll: true, isQuick: true},
		{name: "import with the shape as key", args: importing(`{"id":%s}`, "--key", "id"), refusesAll: true},
		{name: "import as an export", args: importing(`%s`), refusesAll: true},
		{name: "import of an export's metadata", args: importing(`{"key":"k","value_base64":"","meta":%s}`), refusesAll: true},
		{name: "import from MongoDB", args: importing(`{"_id":1,"x":%s}`, "--key", "_id", "--format", "mongodb")},
		{name: "import from DynamoDB", args: importing(`{"id":{"N":"1"},"x":{"M":%s}}`, "--key", "id", "--format", "dynamodb"), refusesAll: true},
		{name: "import from Firebase", args: importing(`{"a":{"x":%s}}`, "--key", "id", "--format", "firebase")},
		{name: "import from CouchDB", args: importing(`{"total_rows":1,"rows":[{"id":"a","key":"a","value":{"rev":"1"},"doc":{"_id":"a","x":%s}}]}`)},
		{name: "export", args: withValue("export", "ks")},
		{name: "export as JSON", args: withValue("export", "ks", "--format", "json")},
		{name: "export as CSV", args: withValue("export", "ks", "--format", "csv"), isQuick: true},
		{name: "get", args: withValue("kv", "get", "ks", "k", "-o", "json")},
		{name: "list", args: withValue("kv", "list", "ks", "--values")},
		{name: "merge", args: merging},
	} {
		if testing.Short() && !c.isQuick {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			shapes.Check(t, shapes.Path{LargestBytes: 1 << 20, MemoryBytes: 256 << 20, RefusesAll: c.refusesAll, Prepare: func(s shapes.Shape, size int) func() error {
				args, run := c.args(t, s, size), clitest.Run
				if args[0] == "resolver" {
					run = clitest.RunOffline
				}
				return func() error {
					switch code, _, errs := run(t, args...); code {
					case 0:
						return nil
					case 1:
						return shapes.Refusal(errs)
					default:
						return fmt.Errorf("exit code %d: %s", code, errs)
					}
				}
			}})
		})
	}
}
