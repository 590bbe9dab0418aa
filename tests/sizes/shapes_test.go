package sizes_test

// These tests send the table of package shapes through each path on which a node reads a user's JSON or YAML.

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/delta"
	"dynamo/node/config"
	"dynamo/tests/sizes/shapes"
)

// The largest inputs under the default limits, and the memory that a node may take for them.
const (
	valueBytes    = 1 << 20
	bodyBytes     = 32 << 20
	comparedBytes = 256 << 10

	compareMemory  = 64 << 20
	decodeMemory   = 128 * valueBytes
	rulesMemory    = 200 << 20
	resolverMemory = 256 << 20
)

const sumRules = "n: sum"

// versions returns three versions of a document.
func versions(s shapes.Shape, size int) []string {
	return []string{s.Document(size, 1), s.Document(size, 2), s.Document(size, 3)}
}

func toBase64(s string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(s)) + `"` }

// checkPaths runs each path in a subtest, with a node of its own.
func checkPaths(t *testing.T, paths map[string]func(*testNode) shapes.Path) {
	for name, path := range paths {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *testNode) { shapes.Check(n.t, path(n)) })
		})
	}
}

// TestShapesInRequests puts the shapes into the documents of the API, at each kind of field.
func TestShapesInRequests(t *testing.T) {
	const put = `{"op":"put","key":"k","value_base64":"",`
	paths := map[string]func(*testNode) shapes.Path{}
	for name, r := range map[string]struct {
		method, target, format, mediaType string
		largestBytes                      int
	}{
		"batch line":      {"POST", batchURL, `%s`, "application/x-ndjson", bodyBytes},
		"batch op":        {"POST", batchURL, `{"key":"k","op":%s}`, "application/x-ndjson", bodyBytes},
		"batch key":       {"POST", batchURL, `{"op":"get","key":%s}`, "application/x-ndjson", bodyBytes},
		"batch value":     {"POST", batchURL, put + `"value_base64":%s}`, "application/x-ndjson", bodyBytes},
		"batch meta":      {"POST", batchURL, put + `"meta":%s}`, "application/x-ndjson", bodyBytes},
		"batch ttl":       {"POST", batchURL, put + `"ttl":%s}`, "application/x-ndjson", bodyBytes},
		"batch expires":   {"POST", batchURL, put + `"expires":%s}`, "application/x-ndjson", bodyBytes},
		"change":          {"POST", batchURL + "/k", `%s`, "application/vnd.dynamo.change+json", 3 * valueBytes},
		"trial siblings":  {"POST", keyspaceURL + "/resolver/try", `{"siblings":%s}`, "application/json", bodyBytes},
		"trial time":      {"POST", keyspaceURL + "/resolver/try", `{"siblings":[{"time_ms":%s}]}`, "application/json", bodyBytes},
		"check samples":   {"POST", keyspaceURL + "/resolver/check", `{"samples_base64":%s}`, "application/json", bodyBytes},
		"restore history": {"POST", "/v1/restore/app", `{"keyspace":{"history":%s}}`, "application/json", bodyBytes},
		"keyspace":        {"PUT", keyspaceURL, `{"conflict":%s}`, "application/json", 64 << 10},
		"leave":           {"POST", "/v1/cluster/leave", `{"id":%s}`, "application/json", 64 << 10},
	} {
		paths[name] = func(n *testNode) shapes.Path {
			// The memory is twice the body, and the copy that the simulated network makes.
			return shapes.Path{LargestBytes: r.largestBytes, MemoryBytes: 3 * r.largestBytes, RefusesAll: true, Prepare: func(s shapes.Shape, size int) func() error {
				body := fmt.Sprintf(r.format, s.Value(size, `"1"`))
				return func() error {
					_, answer, err := n.call(r.method, r.target, body, "Content-Type", r.mediaType)
					if err == nil && bytes.Contains(answer, []byte(`"code"`)) { // a line of a batch has failed
						return shapes.Refusal(answer)
					}
					return err
				}
			}}
		}
	}
	checkPaths(t, paths)
}

func TestShapesInFiles(t *testing.T) {
	parseRules := func(text []byte) error {
		_, err := config.Rules("rules.yaml", text)
		return err
	}
	parseCluster := func(text []byte) error {
		_, err := config.Parse(text, config.Options{})
		return err
	}
	for name, f := range map[string]struct {
		parse func([]byte) error
		text  func(s shapes.Shape, size int) string
	}{
		"rules": {parseRules, func(s shapes.Shape, size int) string { return s.Value(size, `"sum"`) }},
		// YAML allows a long name only after a question mark.
		"rules with explicit names": {parseRules, func(s shapes.Shape, size int) string {
			return "{? " + strings.TrimPrefix(s.Value(size, `"sum"`), "{")
		}},
		// In YAML, each element then becomes a name and an empty value.
		"rules without values": {parseRules, func(s shapes.Shape, size int) string {
			return strings.NewReplacer("[", "{", "]", "}").Replace(s.Value(size, `"sum"`))
		}},
		"fields of a rule": {parseRules, func(s shapes.Shape, size int) string { return "x: 'latest by " + s.Value(size, "a") + "'" }},
		"cluster file":     {parseCluster, func(s shapes.Shape, size int) string { return s.Value(size, "1") }},
		"cluster nodes":    {parseCluster, func(s shapes.Shape, size int) string { return "nodes: " + s.Value(size, "1") }},
	} {
		memory := rulesMemory
		if strings.HasPrefix(name, "cluster") {
			memory = 2 * rulesMemory // a node reads its own file before it fills its caches
		}
		t.Run(name, func(t *testing.T) {
			shapes.Check(t, shapes.Path{LargestBytes: valueBytes, MemoryBytes: memory, RefusesAll: true, Prepare: func(s shapes.Shape, size int) func() error {
				text := []byte(f.text(s, size))
				return func() error {
					if err := f.parse(text); err != nil {
						return shapes.Refusal(err.Error())
					}
					return nil
				}
			}})
		})
	}
}

// TestShapesInStoredValues has the paths that describe values, or that store and send their differences.
func TestShapesInStoredValues(t *testing.T) {
	describe := func(method string, target func(key string, before time.Time) string) func(*testNode) shapes.Path {
		return func(n *testNode) shapes.Path {
			return shapes.Path{LargestBytes: comparedBytes, MemoryBytes: compareMemory, Prepare: func(s shapes.Shape, size int) func() error {
				key, values := n.newKey(), versions(s, size)
				assert.OK(n.t, n.send("PUT", "/v1/kv"+key, values[0]))
				n.Wait(time.Second)
				before := time.Now().Add(-time.Millisecond)
				assert.OK(n.t, n.send("PUT", "/v1/kv"+key, values[1], "X-Dynamo-Context", n.context(key)))
				return n.sending(method, target(key, before), "")
			}}
		}
	}
	checkPaths(t, map[string]func(*testNode) shapes.Path{
		"explain": describe("GET", func(key string, _ time.Time) string { return "/v1/explain" + key }),
		"history": describe("GET", func(key string, _ time.Time) string { return "/v1/history" + key }),
		"revert": describe("POST", func(key string, before time.Time) string {
			return "/v1/history" + key + "?revert_to=" + before.UTC().Format(time.RFC3339Nano)
		}),
		"siblings": func(n *testNode) shapes.Path {
			// Most of the memory is the simulated disk.
			return shapes.Path{LargestBytes: valueBytes, MemoryBytes: 64 * valueBytes, Prepare: func(s shapes.Shape, size int) func() error {
				key, values := n.newKey(), versions(s, size)
				return func() error { return errors.Join(n.writeConflict(key, values), n.send("GET", "/v1/kv"+key, "")) }
			}}
		},
		"Yjs": func(n *testNode) shapes.Path {
			return shapes.Path{LargestBytes: valueBytes, MemoryBytes: decodeMemory, Prepare: func(s shapes.Shape, size int) func() error {
				// One client has inserted one JSON value into the array a.
				value := s.Value(size, "1")
				document := string(binary.AppendUvarint([]byte("\x01\x01\x01\x00\x02\x01\x01a\x01"), uint64(len(value)))) + value + "\x00"
				return func() error {
					_, answer, err := n.call("POST", keyspaceURL+"/decode", document)
					if err == nil && !bytes.Contains(answer, []byte(`"yjs"`)) {
						return shapes.Refusal(answer)
					}
					return err
				}
			}}
		},
		"delta": func(*testNode) shapes.Path {
			return shapes.Path{LargestBytes: valueBytes, MemoryBytes: 2 * valueBytes, Prepare: func(s shapes.Shape, size int) func() error {
				source, target := []byte(s.Document(size, 1)), []byte(s.Document(size, 2))
				return func() error {
					d, ok := delta.Append(nil, source, target)
					if !ok {
						return shapes.Refusal("a delta does not pay")
					}
					_, err := delta.Apply(source, d)
					return err
				}
			}}
		},
	})
}

// resolverPath is a use of a resolver. Its argument is that of shapes.Path.Prepare.
type resolverPath func(n *testNode, s shapes.Shape, size int) (run func() error)

func mergeOnRead(n *testNode, s shapes.Shape, size int) func() error {
	key, values := n.newKey(), versions(s, size)
	return func() error {
		if err := n.writeConflict(key, values); err != nil {
			return err
		}
		header, _, err := n.call("GET", "/v1/kv"+key, "")
		if reason := header.Get("X-Dynamo-Resolver-Error"); reason != "" {
			return shapes.Refusal(reason)
		}
		return err
	}
}

// operation sends the result of body as an operation on a document.
func operation(mediaType string, body func(values []string) string) resolverPath {
	return func(n *testNode, s shapes.Shape, size int) func() error {
		key, values := n.newKey(), versions(s, size)
		_ = n.send("PUT", "/v1/kv"+key, values[0]) // if it is refused, the operation meets no value
		return n.sending("POST", "/v1/kv"+key, body(values), "Content-Type", mediaType)
	}
}

// afterConflict measures run while a conflict is stored.
func afterConflict(run func(n *testNode, key string) error) resolverPath {
	return func(n *testNode, s shapes.Shape, size int) func() error {
		key := n.newKey()
		err := n.writeConflict(key, versions(s, size))
		return func() error { return errors.Join(run(n, key), err) }
	}
}

func trialMerge(n *testNode, s shapes.Shape, size int) func() error {
	v := versions(s, size)
	body := fmt.Sprintf(`{"key":"k","ancestor":{"value_base64":%s},"siblings":[{"value_base64":%s},{"value_base64":%s}]}`, toBase64(v[0]), toBase64(v[1]), toBase64(v[2]))
	return n.sending("POST", keyspaceURL+"/resolver/try", body)
}

// TestShapesInResolvers has the work of the node around a resolver: above all, its checks of the results.
func TestShapesInResolvers(t *testing.T) {
	patch := operation("application/merge-patch+json", func(v []string) string {
		return strings.Replace(v[1], `"n":`, `"m":`, 1) // a patch must not set a sum
	})
	add := operation("application/json", func([]string) string { return `{"add":{"n":1}}` })
	change := operation("application/vnd.dynamo.change+json", func(v []string) string {
		return fmt.Sprintf(`{"base_base64":%s,"value_base64":%s,"content_type":"application/json"}`, toBase64(v[0]), toBase64(v[1]))
	})
	monitor := afterConflict(func(n *testNode, _ string) error {
		n.Wait(2 * time.Minute)
		return nil
	})
	redo := afterConflict(func(n *testNode, key string) error {
		return n.send("POST", "/v1/history"+key+"?redo_since=1&dry_run=true", "")
	})
	lawCheck := afterConflict(func(n *testNode, _ string) error {
		return n.send("POST", keyspaceURL+"/resolver/check", `{"samples_base64":[]}`)
	})
	// Each upload differs from the active rules, so it is compared with them.
	newRules := afterConflict(func(n *testNode, key string) error {
		return n.upload("application/yaml", fmt.Sprintf("%s\nx.*.a%d: max", sumRules, n.keys))
	})

	rules := func(*testing.T) (mediaType, source string) { return "application/yaml", sumRules }
	script := func(t *testing.T) (mediaType, source string) {
		scriptFile(t) // skips without the engine
		return "text/javascript", `export const merge3 = (base, older, newer) => mergeFields([older, newer], base)
			export const update = (doc, op) => ({ ...doc, n: op.add.n })
			export const samples = [{ n: 1 }, { n: 2 }]`
	}
	module := func(t *testing.T) (mediaType, source string) {
		code, err := os.ReadFile(buildGuest(t, "untyped"))
		assert.OK(t, err)
		return "application/wasm", string(code)
	}
	builtin := func(t *testing.T) (mediaType, source string) {
		code, err := os.ReadFile("../../plugins/wasm/json-union.wasm")
		assert.OK(t, err)
		return "application/wasm", string(code)
	}
	for _, c := range []struct {
		name     string
		resolver func(*testing.T) (mediaType, source string)
		path     resolverPath
		isQuick  bool
	}{
		{"rules/read", rules, mergeOnRead, false},
		{"rules/patch", rules, patch, true},
		{"rules/operation", rules, add, false},
		{"rules/change", rules, change, false},
		{"rules/trial", rules, trialMerge, false},
		{"rules/upload", rules, newRules, false},
		{"builtin/read", builtin, mergeOnRead, false},
		{"script/read", script, mergeOnRead, true},
		{"script/operation", script, add, false},
		{"script/trial", script, trialMerge, false},
		{"script/monitor", script, monitor, false},
		{"script/redo", script, redo, false},
		{"script/law check", script, lawCheck, false},
		{"module/read", module, mergeOnRead, false},
	} {
		if testing.Short() && !c.isQuick {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			mediaType, source := c.resolver(t)
			withNode(t, func(n *testNode) {
				assert.OK(n.t, n.upload(mediaType, source))
				// On a real clock, a law check ends with its time budget. Here it makes all its merges.
				isSlow := strings.HasSuffix(c.name, "law check")
				shapes.Check(n.t, shapes.Path{LargestBytes: valueBytes, MemoryBytes: resolverMemory, IsSlow: isSlow, Prepare: func(s shapes.Shape, size int) func() error {
					return c.path(n, s, size)
				}})
			})
		})
	}
}
