// Package clients runs one scenario with the Go, TypeScript and Python clients on real nodes.
// "make clients" installs the last two from their packages and passes the flags for them.
package clients

import (
	"context"
	"encoding/json"
	"flag"
	"os/exec"
	"reflect"
	"strings"
	"sync"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

var (
	jsFlag     = flag.String("js", "", "a copy of driver.mjs in a project that has the TypeScript client installed")
	pythonFlag = flag.String("python", "", "a Python interpreter that can import dynamo_client")
)

const token = "conformance-test-token"

type result = map[string]any

// driver runs one command of the scenario with a client.
type driver func(command string) result

func TestConformance(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 3), Token: token,
		YAML: "tokens: [{name: test, role: admin, token: " + token + "}]\n",
	})
	c.Start()
	c.WaitReady()
	languages := []string{"go", "js", "python"}
	for _, language := range languages {
		createKeyspaces(t, c, language+"-")
	}
	t.Run("go-batch", func(t *testing.T) { testBatch(t, c.Client()) })

	// n1 is killed when every client has reached the fault "kill", or has ended.
	var running, beforeKill sync.WaitGroup
	beforeKill.Add(len(languages))
	killed := make(chan struct{})
	for _, language := range languages {
		running.Go(func() {
			readyForKill := sync.OnceFunc(beforeKill.Done)
			defer readyForKill()
			t.Run(language, func(t *testing.T) {
				p := startProxy(t, c, func() { readyForKill(); <-killed })
				runScenario(t, p, startDriver(t, language, p.endpoints), language+"-")
			})
		})
	}
	beforeKill.Wait()
	c.Node("n1").Kill()
	close(killed)
	running.Wait()
}

func createKeyspaces(t *testing.T, c *testcluster.Cluster, prefix string) {
	for _, r := range [][2]string{{"plain", `{}`}, {"exact", `{"ancestors":true}`}, {"exact/resolver", `{"n":"sum"}`}} {
		_, err := c.Client("n1").Do(t.Context(), client.Request{
			Method: "PUT", Path: "/v1/keyspaces/" + prefix + r[0], Body: []byte(r[1]),
			Header: map[string][]string{"Content-Type": {"application/json"}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func runScenario(t *testing.T, p *proxy, run driver, keyspacePrefix string) {
	for _, s := range scenario {
		p.skipReads.Store(strings.Contains(s.command, `"op":"update"`))
		for fault := range strings.FieldsSeq(s.faults) {
			p.faults <- fault
		}
		got := run(strings.Replace(s.command, `"ks":"`, `"ks":"`+keyspacePrefix, 1))
		want := result{"error": nil}
		if err := json.Unmarshal([]byte(s.want), &want); err != nil {
			t.Fatal(err)
		}
		for field := range want {
			if !reflect.DeepEqual(got[field], want[field]) || len(p.faults) > 0 {
				t.Fatalf("%s with faults %q (%d unused):\n got %v\nwant %v", s.command, s.faults, len(p.faults), got, want)
			}
		}
	}
}

func startDriver(t *testing.T, language string, endpoints []string) driver {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testcluster.Timeout)
	t.Cleanup(cancel)
	var cmd *exec.Cmd
	switch {
	case language == "go":
		return newGoDriver(ctx, t, endpoints)
	case language == "js" && *jsFlag != "":
		cmd = exec.CommandContext(ctx, "node", *jsFlag, token)
	case language == "python" && *pythonFlag != "":
		cmd = exec.CommandContext(ctx, *pythonFlag, "testdata/driver.py", token)
	default:
		t.Skip(`needs the installed package: run "make clients"`)
	}
	cmd.Args, cmd.Stderr = append(cmd.Args, endpoints...), t.Output()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
	results := json.NewDecoder(stdout)
	return func(command string) (r result) {
		if _, err := stdin.Write([]byte(command + "\n")); err != nil {
			t.Fatal(err)
		}
		if err := results.Decode(&r); err != nil {
			t.Fatalf("%s: the driver failed or timed out: %v", command, err)
		}
		return r
	}
}

// testBatch covers batches, which only the Go client has.
func testBatch(t *testing.T, c *client.Client) {
	const key = "\xff"
	r, err := c.Batch(t.Context(), "go-exact", []client.BatchItem{
		{Op: client.BatchPut, Key: key, Value: []byte(`{"n":1}`), TTL: client.NoExpiry, Meta: client.Metadata{"a": "b"}},
		{Op: client.BatchApply, Key: key, Value: []byte(`{"add":{"n":1}}`)},
		{Op: client.BatchGet, Key: key},
		{Op: client.BatchDelete, Key: key},
		{Op: client.BatchGet, Key: key},
	}, client.BatchOptions{W: "all"})
	if err != nil || string(r[2].Value.Bytes) != `{"n":2}` || r[2].Value.Meta["a"] != "b" || r[4].Value.Found {
		t.Errorf("got %+v, %v", r, err)
	}
}
