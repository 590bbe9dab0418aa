package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver/sandbox/hostile"
	"dynamo/tests/testcluster"
)

// victim is the node process that runs the hostile modules.
type victim struct {
	p   *processes
	url string
}

// The values are valid for the built-in set-union. Hostile modules ignore them.
const (
	oneElement   = `["a"]`
	otherElement = `["b"]`
	bothElements = `["a","b"]`
)

func newVictim(t *testing.T) victim {
	t.Helper()
	p := newProcesses(t, 1)
	var keyspaces strings.Builder
	for i := range attackers {
		fmt.Fprintf(&keyspaces, "  - {name: %s, conflict: siblings}\n", keyspaceOf(i))
	}
	p.YAML = "keyspaces:\n" + keyspaces.String()
	// Most attacks use all their fuel, so give them a fifth. Package resolver tests the default.
	p.setLimits(map[string]string{"resolver_fuel": "10_000_000"})
	p.Start("n1")
	p.WaitReady("n1")
	return victim{p, p.Node("n1").URL()}
}

func keyspaceOf(attacker int) string { return fmt.Sprint("ks", attacker) }

// do sends a request and returns the response's status, header and body.
func (v victim) do(t *testing.T, method, path string, header http.Header, body []byte) (int, http.Header, []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, v.url+path, bytes.NewReader(body))
	assert.OK(t, err)
	maps.Copy(r.Header, header)
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer a.Body.Close() //nolint:errcheck // read-only
	b, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return a.StatusCode, a.Header, b
}

// expectStatus sends a request and checks its status.
func (v victim) expectStatus(t *testing.T, status int, method, path string, header http.Header, body []byte) (http.Header, []byte) {
	t.Helper()
	got, respHeader, b := v.do(t, method, path, header, body)
	if got != status {
		t.Fatalf("%s %s: %d, want %d: %.300s", method, path, got, status, b)
	}
	return respHeader, b
}

// upload activates a module without a check of the laws.
func (v victim) upload(t *testing.T, keyspace string, a hostile.Attack) (int, string) {
	t.Helper()
	body, format := a.Module, "application/wasm"
	if a.Config != nil {
		var b bytes.Buffer
		w := multipart.NewWriter(&b)
		for name, content := range map[string][]byte{"module": a.Module, "config": a.Config} {
			h := textproto.MIMEHeader{"Content-Disposition": {`form-data; name="` + name + `"`}, "Content-Type": {"application/octet-stream"}}
			part, err := w.CreatePart(h)
			assert.OK(t, err)
			if _, err := part.Write(content); err != nil {
				t.Fatal(err)
			}
		}
		assert.OK(t, w.Close())
		body, format = b.Bytes(), w.FormDataContentType()
	}
	status, _, b := v.do(t, http.MethodPut, "/v1/keyspaces/"+keyspace+"/resolver?check=off", http.Header{"Content-Type": {format}}, body)
	return status, string(b)
}

// writeSiblings writes two concurrent values.
func (v victim) writeSiblings(t *testing.T, path string) {
	t.Helper()
	v.expectStatus(t, http.StatusNoContent, http.MethodPut, path, nil, []byte(oneElement))
	v.expectStatus(t, http.StatusNoContent, http.MethodPut, path, nil, []byte(otherElement))
}

// checkRecovery activates a working resolver, checks its merge, and writes the result back.
func (v victim) checkRecovery(t *testing.T, keyspace, path string) {
	t.Helper()
	v.expectStatus(t, http.StatusOK, http.MethodPut, "/v1/keyspaces/"+keyspace+"/resolver?builtin=set-union&check=off", nil, nil)
	respHeader, b := v.expectStatus(t, http.StatusOK, http.MethodGet, path, nil, nil)
	if string(b) != bothElements {
		t.Errorf("the working resolver returned %q", b)
	}
	v.expectStatus(t, http.StatusNoContent, http.MethodPut, path, http.Header{"X-Dynamo-Context": respHeader["X-Dynamo-Context"]}, b)
}

// attack runs one hostile module, from its upload to its replacement.
func (v victim) attack(t *testing.T, keyspace string, a hostile.Attack) {
	status, problem := v.upload(t, keyspace, a)
	if a.Refused != "" {
		if (status != http.StatusUnprocessableEntity && status != http.StatusRequestEntityTooLarge) || !strings.Contains(problem, a.Refused) {
			t.Errorf("upload: %d %.300s, want 422 with %s", status, problem, a.Refused)
		}
		return
	}
	if status != http.StatusOK {
		t.Fatalf("upload: %d %.300s", status, problem)
	}
	path := "/v1/kv/" + keyspace + "/" + url.PathEscape(a.Name)
	v.writeSiblings(t, path)
	status, respHeader, b := v.do(t, http.MethodGet, path, nil, nil)
	if a.Fails == "" {
		if status != http.StatusOK || respHeader.Get("X-Dynamo-Siblings") != "2" {
			t.Errorf("read: %d %v %.300s", status, respHeader, b)
		}
	} else {
		if status != http.StatusMultipleChoices || !bytes.Contains(b, []byte(oneElement)) || !bytes.Contains(b, []byte(otherElement)) {
			t.Errorf("read: %d %v %.300q, want both siblings", status, respHeader, b)
		}
		if reason := respHeader.Get("X-Dynamo-Resolver-Error"); !strings.Contains(reason, a.Fails) {
			t.Errorf("X-Dynamo-Resolver-Error = %q, want %s", reason, a.Fails)
		}
		v.checkConflictListed(t, keyspace, a)
	}
	if respHeader.Get("X-Injected") != "" || respHeader.Get("Set-Cookie") != "" {
		t.Errorf("the module wrote a header: %v", respHeader)
	}
	v.checkRecovery(t, keyspace, path)
}

// checkConflictListed checks that the conflict list has the attack's key.
func (v victim) checkConflictListed(t *testing.T, keyspace string, a hostile.Attack) {
	t.Helper()
	_, b := v.expectStatus(t, http.StatusOK, http.MethodGet, "/v1/conflicts/"+keyspace, nil, nil)
	var list struct {
		Conflicts []struct{ Key, Why, Detail string }
	}
	if err := json.Unmarshal(b, &list); err != nil {
		t.Fatalf("%v: %.300s", err, b)
	}
	if len(list.Conflicts) != 1 || list.Conflicts[0].Key != a.Name || !strings.Contains(list.Conflicts[0].Why, a.Fails) {
		t.Errorf("conflicts %.300s, want %q for %s", b, a.Name, a.Fails)
	}
}

// attackers is the number of concurrent attacks, each in its own keyspace.
const attackers = 3

// maxGrowthKiB allows 256 MiB of idle instances and, for each attacker, the memory of one merge and a
// few copies of a 16 MiB module.
const maxGrowthKiB = (256 + attackers*(64+48)) << 10

// TestAttacks runs all hostile modules on a real node. Either the upload is rejected with a reason,
// or reads return all siblings. A working resolver must merge afterwards, and memory must stay
// bounded. Finally, the node is killed and restarted with hostile modules active.
func TestAttacks(t *testing.T) {
	v := newVictim(t)
	pid := v.p.Node("n1").Pid()
	var before, after int
	t.Run("all", func(t *testing.T) {
		before = peakKB(t, pid)
		work := make(chan hostile.Attack)
		var wg sync.WaitGroup
		for i := range attackers {
			wg.Go(func() {
				for a := range work {
					t.Run(a.Name, func(t *testing.T) { v.attack(t, keyspaceOf(i), a) })
				}
			})
		}
		for _, a := range hostile.Attacks() {
			work <- a
		}
		close(work)
		wg.Wait()
		after = peakKB(t, pid)
	})
	t.Logf("memory: %d MB before, %d MB at most", before>>10, after>>10)
	if grown := after - before; grown > maxGrowthKiB {
		t.Errorf("peak memory grew by %d MiB, want at most %d", grown>>10, maxGrowthKiB>>10)
	}
	if log := v.p.Node("n1").Output(); strings.Contains(log, "panic") || strings.Contains(log, "fatal error") {
		t.Errorf("the node panicked: %s", log)
	}
	t.Run("checked", v.uploadWithLawCheck)
	t.Run("restart", v.restart)
}

// uploadWithLawCheck uploads to a keyspace with values, so that the law check runs the module.
func (v victim) uploadWithLawCheck(t *testing.T) {
	const keyspace = "no-conflicts" // without conflicts that another version merges
	v.expectStatus(t, http.StatusCreated, http.MethodPut, "/v1/keyspaces/"+keyspace, nil, []byte(`{"conflict":"siblings"}`))
	for i := range 5 {
		v.expectStatus(t, http.StatusNoContent, http.MethodPut, fmt.Sprintf("/v1/kv/%s/value%d", keyspace, i), nil, fmt.Appendf(nil, `["%d"]`, i))
	}
	want := map[string]struct {
		status int
		text   string
	}{
		"memory.fill of 64 MiB in a loop": {http.StatusOK, `"untested"`},
		"endless recursion":               {http.StatusOK, `"untested"`},
		"answers by random numbers":       {http.StatusUnprocessableEntity, `"resolver_unlawful"`},
	}
	for _, a := range hostile.Attacks() {
		w, chosen := want[a.Name]
		if !chosen {
			continue
		}
		_, b := v.expectStatus(t, w.status, http.MethodPut, "/v1/keyspaces/"+keyspace+"/resolver", nil, a.Module)
		if !strings.Contains(string(b), w.text) {
			t.Errorf("%s: %.300s", a.Name, b)
		}
	}
}

func (v victim) restart(t *testing.T) {
	active := map[int]string{0: "start function that loops", 1: "_initialize that loops", 2: "memory.grow at once"}
	for _, a := range hostile.Attacks() {
		for i, name := range active {
			if a.Name == name {
				if status, problem := v.upload(t, keyspaceOf(i), a); status != http.StatusOK {
					t.Fatalf("%d %s", status, problem)
				}
				v.writeSiblings(t, "/v1/kv/"+keyspaceOf(i)+"/k")
			}
		}
	}
	v.p.Node("n1").Kill()
	v.p.Start("n1")
	v.p.WaitReady("n1")
	for i := range active {
		path := "/v1/kv/" + keyspaceOf(i) + "/k"
		want := http.StatusMultipleChoices
		if i == 2 {
			want = http.StatusOK
		}
		testcluster.Eventually(t, "the read after the restart", func() error {
			if status, _, b := v.do(t, http.MethodGet, path, nil, nil); status != want {
				return fmt.Errorf("%d %.300s", status, b)
			}
			return nil
		})
		v.checkRecovery(t, keyspaceOf(i), path)
	}
}

// peakKB returns the peak resident memory of a process.
func peakKB(t *testing.T, pid int) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if os.IsNotExist(err) {
		return 0 // not Linux
	}
	assert.OK(t, err)
	_, rest, _ := strings.Cut(string(b), "VmHWM:")
	n, err := strconv.Atoi(strings.Fields(rest)[0])
	assert.OK(t, err)
	return n
}
