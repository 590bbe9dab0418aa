package upgrade_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"dynamo/internal/assert"
	"dynamo/sim/oracle"
	"dynamo/tests/testcluster"
)

const (
	forkCount, requestsPerFork = 120, 6
	// passingTTL ends while the forks are written.
	passingTTL = 3 * time.Second
)

// fork is a key that two sides change with random requests.
type fork struct {
	key
	rand *rand.Rand
	// isSplit is false if the sides are only clients with old contexts.
	isSplit bool
	// firstReads has a read for each request, from before the first change.
	firstReads []oracle.Response
	// sent has the writes so far with their sides, and log describes them.
	sent []sentWrite
	log  []string
}

type sentWrite struct {
	oracle.Request
	side int
}

// recordForks stores forks with deadlines, metadata, deletes and retries. The sides of a split do not meet before the
// disks are copied. No rule predicts all their results, so the recorded release then heals them, and its answers are the
// expectation.
func (r *recorder) recordForks() {
	for name, options := range map[string]string{"forks": `{"ancestors":true}`, "leases": fmt.Sprintf(`{"ancestors":true,"ttl":%q}`, longTTL)} {
		r.await(201, "n1", "PUT", "/v1/keyspaces/"+name, options)
		r.await(200, "n1", "PUT", "/v1/keyspaces/"+name+"/resolver", "count: sum\nnote: latest\n", "Content-Type", "application/yaml")
		r.waitForResolver(name)
	}
	var forks []*fork
	for i := range forkCount {
		forks = append(forks, r.startFork(i))
	}
	changeAll := func(isSplit bool) {
		for range requestsPerFork {
			for _, f := range forks {
				if f.isSplit == isSplit {
					r.change(f)
				}
			}
			letPass(passingTTL / 2)
		}
	}
	changeAll(false)
	for id, others := range map[string]string{"n1": `"n3","n4"`, "n2": `"n3","n4"`, "n3": `"n1","n2"`, "n4": `"n1","n2"`} {
		r.await(204, id, "PUT", "/v1/debug/cut", `{"nodes":[`+others+`]}`)
	}
	letPass(10 * time.Second) // until the sides have given up on each other
	changeAll(true)
	letPass(passingTTL)
	r.Stop(r.IDs()...)
	r.copyFiles()

	r.start(r.IDs()...)
	for _, id := range r.IDs() {
		r.await(200, id, "GET", "/readyz?synced=true", "")
	}
	for _, f := range forks {
		read := f.get()
		read.Note = strings.Join(f.log, "\n")
		testcluster.Eventually(r.t, "a read of "+f.name, func() error {
			if read.Want = r.client.Ask(r.t.Context(), read); !slices.Contains([]int{200, 300, 404}, read.Want.Status) {
				return fmt.Errorf("got %v", read.Want)
			}
			return nil
		})
		r.later(read)
	}
}

func (r *recorder) startFork(i int) *fork {
	f := &fork{key: newKey("forks", fmt.Sprint("fork-", i)), rand: rand.New(rand.NewPCG(uint64(i), 0)), isSplit: i%4 != 0}
	if i%3 == 0 {
		f.keyspace = "leases"
	}
	first := oracle.Request{Method: http.MethodPut, Body: []byte(`{"count":1000000,"note":"first"}`)}
	f.setAttributes(&first)
	first.Keep = ""
	r.write(f, 0, first, "first")
	for range requestsPerFork {
		f.firstReads = append(f.firstReads, r.request(f, 0, oracle.Request{Method: http.MethodGet}))
	}
	if f.isSplit {
		f.query = "?r=1&w=1"
	}
	return f
}

// change sends the next request of a fork. Request n adds 10^n, so the count shows which requests it includes.
func (r *recorder) change(f *fork) {
	n, side := len(f.sent)-1, f.rand.IntN(2)
	amount, note := []int{1, 10, 100, 1000, 10_000, 100_000}[n], fmt.Sprint("note-", n)
	read, basis := f.firstReads[n], "first read"
	if f.rand.IntN(3) > 0 && (f.isSplit || n%2 == 0) {
		read, basis = r.request(f, side, oracle.Request{Method: http.MethodGet}), "new read"
	}
	var value struct {
		Count int    `json:"count"`
		Note  string `json:"note,omitempty"`
	}
	var base []byte
	if read.Status == http.StatusOK {
		base = read.Body
		assert.OK(r.t, json.Unmarshal(base, &value))
	}
	value.Count += amount
	if f.rand.IntN(2) == 0 {
		value.Note = note
	}
	changed, err := json.Marshal(value)
	assert.OK(r.t, err)

	q, kind := oracle.Request{IdempotencyKey: fmt.Sprint("request-", n)}, ""
	switch choice := f.rand.IntN(20); {
	case choice < 3 && n > 0:
		earlier := f.sent[1+f.rand.IntN(n)]
		r.write(f, 1-earlier.side, earlier.Request, "retry")
		return
	case choice < 8:
		q.Method, q.Context, q.Body, kind = http.MethodPut, read.Context, changed, "change of "+basis
	case choice < 12:
		q.Method, q.Body, kind = http.MethodPost, fmt.Appendf(nil, `{"add":{"count":%d}}`, amount), "operation"
	case choice < 14:
		q.Method, q.ContentType, q.Body, kind = http.MethodPatch, "application/merge-patch+json", fmt.Appendf(nil, `{"note":%q}`, note), "patch"
	case choice < 16:
		q.Method, q.ContentType, kind = http.MethodPost, "application/vnd.dynamo.change+json", fmt.Sprintf("document from %s to %s", base, changed)
		q.Body, err = json.Marshal(map[string]any{"base_base64": base, "value_base64": changed, "content_type": "application/json"})
		assert.OK(r.t, err)
	case choice < 17:
		q.Method, q.Context, q.Body, q.Replace, kind = http.MethodPut, read.Context, changed, true, "replacement of "+basis
	case choice < 19:
		q.Method, q.Context, kind = http.MethodDelete, read.Context, "delete of "+basis
	default:
		q.Method, kind = http.MethodDelete, "delete without context"
	}
	if q.Method != http.MethodDelete {
		f.setAttributes(&q)
	}
	r.write(f, side, q, kind)
}

func (f *fork) setAttributes(q *oracle.Request) {
	ttls := []string{"", "", "", "", "", "", "0", "100h", "500h", "2000h"}
	if len(f.sent) > 0 {
		ttls = append(ttls, passingTTL.String())
	}
	q.TTL = ttls[f.rand.IntN(len(ttls))]
	if f.rand.IntN(3) == 0 {
		q.Meta = map[string]string{"by": fmt.Sprint("write-", len(f.sent))}
	}
	if q.Method == http.MethodPut && !q.Replace && q.TTL == "" && q.Meta == nil && f.rand.IntN(2) == 0 {
		q.Keep = "ttl, meta"
	}
}

// write sends a write, which the release may refuse.
func (r *recorder) write(f *fork, side int, q oracle.Request, kind string) {
	got := r.request(f, side, q)
	f.sent = append(f.sent, sentWrite{q, side})
	body := q.Body
	if strings.Contains(q.ContentType, "change") {
		body = nil
	}
	f.log = append(f.log, fmt.Sprintf("%s side %d, %s: %s %s id=%q ttl=%q meta=%v keep=%q: %d %s",
		time.Now().UTC().Format("15:04:05.000"), side, kind, q.Method, body, q.IdempotencyKey, q.TTL, q.Meta, q.Keep, got.Status, got.Code))
}

func (r *recorder) request(f *fork, side int, q oracle.Request) oracle.Response {
	q.Path = "/v1/kv/" + f.keyspace + "/" + f.name + f.query
	return q.Send(r.t.Context(), r.client.Transport, r.client.Host([]string{"n1", "n3"}[side]))
}

// letPass spaces the requests of a recording, so that deadlines fall between them. No result depends on the exact time,
// because the recording has what the nodes have shown.
func letPass(d time.Duration) { <-time.After(d) }
