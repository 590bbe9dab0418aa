package resolvercmd_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/cmd/dynamo/internal/commands/resolvercmd"
	"dynamo/internal/wasm"
	"dynamo/plugins/js"
	"dynamo/resolver"
	"dynamo/resolver/sandbox/frame"
)

// constantModule assembles a tiny module that returns resp for every request.
func constantModule(t *testing.T, resp resolver.Response) string {
	t.Helper()
	const at = 16 // memory offset of the response
	response := frame.AppendResponse(nil, resp)
	// dynamo_configure_v1 accepts exactly five bytes.
	configure := wasm.Func{Params: "ii", Results: "i", Code: slices.Concat(wasm.Get(1), wasm.I32(5), []byte{wasm.OpI32Ne})}
	merge := wasm.I64(at<<32 | int64(len(response)))
	module := wasm.Resolver(1024, merge).WithData(at, response).WithExport("dynamo_configure_v1", configure).Encode()
	return clitest.WriteFile(t, "module.wasm", string(module))
}

func TestResolverRun(t *testing.T) {
	merged := constantModule(t, resolver.Response{Status: resolver.StatusValue, ContentType: "text/plain", Payload: []byte("merged")})
	second := constantModule(t, resolver.Response{Status: resolver.StatusSelect, Index: 1})
	deleted := constantModule(t, resolver.Response{Status: resolver.StatusDeleted})
	refused := constantModule(t, resolver.Response{Status: resolver.StatusError, Payload: []byte("no cart")})
	for _, c := range []struct {
		module    string
		code      int
		out, errs string // all of stdout, and a substring of stderr
		status    string // with -o json, no output if empty
		value     string
	}{
		{merged, 0, "merged", "merged in ", "value", "merged"},
		{second, 0, "two", "merged in ", "select", "two"},
		{deleted, 0, "", "the key is deleted", "deleted", ""},
		{refused, 1, "", "dynamo: resolver: guest_error: no cart\n", "", ""},
	} {
		args := []string{"resolver", "run", c.module, "testdata/one", "testdata/two"}
		if code, out, errs := clitest.RunOffline(t, args...); code != c.code || out != c.out || !strings.Contains(errs, c.errs) {
			t.Errorf("%s: exit %d, %q, %q", c.out, code, out, errs)
		}
		code, out, errs := clitest.RunOffline(t, append(args, "-o", "json")...)
		var got struct {
			Status string `json:"status"`
			Value  []byte `json:"value_base64"`
		}
		if c.status != "" {
			if err := json.Unmarshal([]byte(out), &got); err != nil {
				t.Errorf("%v in %s", err, out)
			}
		}
		if code != c.code || got.Status != c.status || string(got.Value) != c.value || (c.status == "" && out != "") {
			t.Errorf("%s: exit %d, %q, %q", c.status, code, out, errs)
		}
	}
}

// Offline commands apply the configuration and limits as an upload does.
func TestOfflineConfigurationAndLimits(t *testing.T) {
	module := constantModule(t, resolver.Response{Payload: []byte(strings.Repeat("merged", 100))})
	small := clitest.WriteFile(t, "small.yaml", "cluster: small\nsecret: ${NOT_SET_ANYWHERE}\nlimits: {max_value_bytes: 500}\n"+
		"nodes:\n  - {id: n1, http: 127.0.0.1:1, peer: 127.0.0.1:2, gossip: 127.0.0.1:3, data: n1}\nreplication: {n: 1, r: 1, w: 1}\n")
	good, bad := clitest.WriteFile(t, "good", "12345"), clitest.WriteFile(t, "bad", "1234")
	for _, c := range []struct {
		flags []string
		code  int
		errs  string
	}{
		{nil, 0, "merged in"},
		{[]string{"--config", good}, 0, "merged in"},
		{[]string{"--config", bad}, 1, "config: dynamo_configure_v1 answered 1"},
		{[]string{"--config", "absent"}, 1, "absent"},
		{[]string{"-f", small}, 1, "oversize"},
	} {
		args := append([]string{"resolver", "run", module, "testdata/one", "testdata/two"}, c.flags...)
		if code, _, errs := clitest.RunOffline(t, args...); code != c.code || !strings.Contains(errs, c.errs) {
			t.Errorf("run %q: exit %d, %s", c.flags, code, errs)
		}
	}
	args := []string{"resolver", "check", module, "--samples", "testdata/samples", "--check=samples"}
	if code, out, errs := clitest.RunOffline(t, append(args, "--config", good)...); code != 0 {
		t.Errorf("check: exit %d, %s%s", code, out, errs)
	}
	if code, _, errs := clitest.RunOffline(t, append(args, "-f", small)...); code != 1 || !strings.Contains(errs, "oversize") {
		t.Errorf("check under limits: exit %d, %s", code, errs)
	}
}

// A check succeeds only if it ran tests and found no violation. It always prints a report.
func TestResolverCheck(t *testing.T) {
	lawful := constantModule(t, resolver.Response{Status: resolver.StatusValue, Payload: []byte("same")})
	first := constantModule(t, resolver.Response{Status: resolver.StatusSelect})
	refuses := constantModule(t, resolver.Response{Status: resolver.StatusError})
	deletes := constantModule(t, resolver.Response{Status: resolver.StatusDeleted})
	samples := []string{"--samples", "testdata/samples"}
	for _, c := range []struct {
		module  string
		samples []string
		code    int
		laws    string
		errs    string
	}{
		{lawful, []string{"--samples", "testdata/samples", "--check=samples"}, 0, "lawful", ""},
		{lawful, samples, 1, "inconclusive", "Can siblings like these occur?"}, // it changes a value on which all siblings agree
		{lawful, nil, 1, "untested", "dynamo: the laws are untested: give at least two"},
		{first, samples, 1, "unlawful", "dynamo: the module breaks a law: commutative"},
		{refuses, samples, 1, "untested", "dynamo: the laws are untested: nothing was tested: the resolver refused or failed all "},
		{deletes, samples, 1, "inconclusive", "never tested: associative, idempotent"},
	} {
		args := append([]string{"resolver", "check", c.module}, c.samples...)
		code, out, errs := clitest.RunOffline(t, args...)
		verdict := "module.wasm: ok\n"
		if c.laws == "unlawful" {
			verdict = "module.wasm: breaks a merge law\n"
		}
		if code != c.code || !strings.Contains(out, verdict) || !strings.Contains(out, "\nlaws     "+c.laws+": ") || !strings.Contains(errs, c.errs) {
			t.Errorf("%s: exit %d\n%s%s", c.laws, code, out, errs)
		}
		if strings.Contains(out, "\nbroken law: commutative, f(") != (c.laws == "unlawful") {
			t.Errorf("%s: %s", c.laws, out)
		}
		code, out, errs = clitest.RunOffline(t, append(args, "-o", "json")...)
		var r resolvercmd.CheckReport
		if err := json.Unmarshal([]byte(out), &r); err != nil || code != c.code || string(r.Laws) != c.laws || (r.Broken != nil) != (c.laws == "unlawful") {
			t.Errorf("%s: exit %d, %v\n%s%s", c.laws, code, err, out, errs)
		}
		if (len(r.Evidence) > 0) != (r.Tested > 0) || (r.Broken != nil && (len(r.Broken.Inputs) != 2 || r.Broken.Loss == "" || string(r.Broken.Left) != string(r.Broken.Outputs[0]))) {
			t.Errorf("%s: %+v", c.laws, r)
		}
	}
}

// Offline commands accept rules and scripts, and their errors name the source file.
func TestOfflineLanguages(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	a, b := clitest.WriteFile(t, "a.json", `{"n":1}`), clitest.WriteFile(t, "b.json", `{"n":2}`)
	for _, c := range []struct{ name, text, out, errs string }{
		{"rules.yaml", "n: min", `{"n":1}`, "merged in"},
		{"rules.json", `{"n":"max"}`, `{"n":2}`, "merged in"},
		{"rules.yml", "n: most", "", "rules.yml:1:4: n: unknown rule \"most\""},
		{"n.js", "export const merge = ([a, b]) => ({ n: a.n + b.n })", `{"n":3}`, "merged in"},
		{"n.js", "export const merge = ([a, b]) =>\n  c", "", "n.js:2:3: ReferenceError: c is not defined"},
		{"n.js", " ", "", "the script is empty"},
		{"n.ts", "export const merge = 1", "", "bundle it to a script first"},
	} {
		if _, err := js.Engine(); err != nil && c.name == "n.js" && c.text != " " {
			c.out, c.errs = "", err.Error()
		}
		code, out, errs := clitest.RunOffline(t, "resolver", "run", clitest.WriteFile(t, c.name, c.text), a, b)
		if (code == 0) != (c.out != "") || out != c.out || !strings.Contains(errs, c.errs) {
			t.Errorf("%s: exit %d, %q, %s", c.name, code, out, errs)
		}
	}
}

func TestResolverRunWithAncestor(t *testing.T) {
	five, six := clitest.WriteFile(t, "five", "5"), clitest.WriteFile(t, "six", "6")
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{six, six, "--ancestor", five}, 0, "7"},
		{[]string{five, six, "--ancestor", six}, 0, "5"},
		{[]string{five, six, "--new"}, 0, "11"},
		{[]string{five, six, six, "--ancestor", five}, 2, ""},
	} {
		code, out, errs := clitest.RunOffline(t, append([]string{"resolver", "run", clitest.WriteFile(t, "rules.yaml", "sum")}, c.args...)...)
		if code != c.code || out != c.want {
			t.Errorf("%q: exit %d, %q, %s", c.args, code, out, errs)
		}
	}
}

func TestConfigCheckLoadsScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	if _, err := js.Engine(); err != nil {
		t.Skip(err)
	}
	for body, want := range map[string]string{
		"return greatest(v)":                          "",
		"return greatest(v":                           "SyntaxError",
		"return about.ancestor ? v.x.y : greatest(v)": "merges with an ancestor failed",
	} {
		script := clitest.WriteFile(t, "m.js", "export const samples = [1, 2], merge = (v, about) => { "+body+" }")
		file := clitest.WriteFile(t, "c.yaml", "cluster: c\nreplication: {n: 1, r: 1, w: 1}\n"+
			"nodes: [{id: n1, http: '127.0.0.1:1', peer: '127.0.0.1:2', gossip: '127.0.0.1:3', data: n1}]\n"+
			"keyspaces: [{name: k, conflict: resolver, resolver: '"+script+"'}]\n")
		if code, _, errs := clitest.RunOffline(t, "config", "check", file); (code == 0) != (want == "") || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, %s", body, code, errs)
		}
	}
}
