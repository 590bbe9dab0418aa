package costs

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	dynamo "dynamo/client"
	"dynamo/internal/assert"
)

const mediaJSON = "application/json"

// input is the data of a feature: one document of some bytes, or many keys with short ones.
type input struct{ bytes, keys int }

// job is one use of a feature. The keys of a batch are Key and a number.
type job struct {
	Keyspace, Key string
	Keys          int
	// value is the document, which is also in file+".json". The tables beside it have a row for each key.
	value []byte
	file  string
}

// feature says how each interface does one job. The TypeScript and Python clients have the features of the Go client.
type feature struct {
	name   string
	inputs [2]input
	// keyspace has the stored data of the feature. Without one, each job has keys of its own.
	keyspace string
	// least is the least that the job needs. If it is nil, that is http.
	least, http, goClient func(*user, job)
	// command has the arguments of a command, with the variables of user.run. $new is an empty keyspace, and
	// $merging one with rules and the keys, and a tenth more that were created twice.
	command []string
}

func features() []feature {
	documents, keys := [2]input{{700, 0}, {300_000, 0}}, [2]input{{130, 30}, {130, 4000}}
	versions, rows, siblings := [2]input{{130, 30}, {130, 900}}, [2]input{{130, 4000}, {130, 1_500_000}}, [2]input{{700, 0}, {40_000, 0}}
	writes := [2]input{{700, 400}, {700, 8000}}
	twoPuts := func(u *user, j job) {
		u.request("PUT", j.path(), j.value, "X-Dynamo-Context", u.request("PUT", j.path(), j.value).Get("X-Dynamo-Context"))
	}
	twoBatches := func(u *user, j job) {
		u.batchPut(j)
		u.batchPut(j)
	}
	words := strings.Fields
	return []feature{
		{"get", documents, plainKeyspace, nil, (*user).get, (*user).goGet, words("kv get $keyspace $key")},
		{"put", documents, "", nil, (*user).put, (*user).goPut, words("kv put $keyspace $key @$file.json")},
		{"put, delete", documents, "", twoPuts, (*user).putDelete, (*user).goPutDelete, nil},
		{"create, compare-and-set", documents, "", twoPuts, (*user).createSet, (*user).goCreateSet, nil},
		{"put, put with its context under lww", documents, "", twoPuts, inKeyspace("lww", twoPuts), nil, nil},
		{"two first puts, get", siblings, "", (*user).createTwice, inKeyspace("rules", (*user).createTwice), nil, nil},
		{"update", documents, plainKeyspace, nil, (*user).update, (*user).goUpdate, nil},
		{"operation", documents, "rules", (*user).update, (*user).operate, (*user).goOperate, words("kv update $keyspace $key " + increment)},
		{"local operation", documents, "rules", (*user).update, (*user).operateLocally, (*user).goOperateLocally, words("kv update $keyspace $key --w local " + increment)},
		{"local operations of three zones", documents, "rules", (*user).updateThrice, (*user).operateInAllZones, nil, nil},
		{"patch of all fields", siblings, "rules", (*user).update, (*user).patch, (*user).goPatch, words("kv update $keyspace $key @$file.patch --patch")},
		{"heal of additions", writes, "", (*user).healNothing, healOf(applyOne), nil, nil},
		{"heal of patches", writes, "", (*user).healNothing, healOf(patchOne), nil, nil},
		{"heal of puts", writes, "", (*user).healNothing, healOf(putOne), nil, nil},
		{"batch of puts", keys, "", nil, (*user).batchPut, (*user).goBatchPut, nil},
		{"batch of gets", keys, "keys", nil, (*user).batchGet, (*user).goBatchGet, nil},
		{"list", keys, "keys", nil, pages("false"), goScan(false), words("kv list $keyspace")},
		{"scan", keys, "keys", (*user).batchGet, pages("true"), goScan(true), words("kv list $keyspace --values")},
		{"watch from a snapshot", keys, "keys", (*user).batchGet, (*user).watch, (*user).goWatch, words("watch $keyspace --snapshot --values")},
		{"history", versions, "rules", (*user).batchGet, (*user).history, nil, words("kv history $keyspace $key --limit 1000")},
		{"export", keys, "keys", (*user).batchGet, nil, nil, words("export $keyspace")},
		{"export of CSV", keys, "keys", (*user).batchGet, nil, nil, words("export $keyspace --format csv")},
		{"import", keys, "", (*user).batchPut, nil, nil, words("import $new $file.ndjson")},
		{"import of CSV", keys, "", (*user).batchPut, nil, nil, words("import $new $file.csv --key id")},
		{"dry run of CSV", rows, "", (*user).convertRows, nil, nil, words("import none $file.csv --key id --dry-run")},
		{"import from MySQL", keys, "", (*user).batchPut, nil, nil, words("import $new $file.tsv --key id --format mysql")},
		{"dry run of mysql -e", rows, "", (*user).convertRows, nil, nil, words("import none $file.tsv --key id --format mysql --dry-run")},
		{"dry run of OUTFILE", rows, "", (*user).convertRows, nil, nil, words("import none $file.out --columns id,name,price,city --key id --format mysql --dry-run")},
		{"backup", keys, "keys", (*user).batchGet, nil, nil, words("backup $file.backup --keyspace $keyspace --full")},
		{"restore", keys, "keys", (*user).batchPut, nil, nil, words("restore $file.backup --as $new")},
		{"restore by writes", keys, "keys", (*user).batchPut, nil, nil, words("restore $file.backup --as $new --missing")},
		{"switch to lww", keys, "keys", (*user).batchGet, nil, nil, words("keyspace update $merging --conflict lww")},
		{onlyTypeScript + "get by bare fetch", documents, plainKeyspace, (*user).get, nil, nil, nil},
		{onlyTypeScript + "editTogether, twice", versions, "", twoBatches, nil, nil, nil},
		{"run of rules", siblings, "", (*user).parse, nil, nil, words("resolver run rules.yaml $file.json $file.json")},
		{"run of a script", siblings, "", (*user).parse, nil, nil, words("resolver run script.js $file.json $file.json")},
	}
}

// onlyTypeScript begins the names of the jobs that only Node.js runs.
const onlyTypeScript = "TypeScript: "

const increment = `{"add":{"n":1}}`

// patchOf returns a merge patch with all fields of a document but its sum.
func patchOf(document []byte) []byte {
	_, rest, _ := bytes.Cut(document, []byte(","))
	return append([]byte("{"), rest...)
}

func (j job) path() string { return "/v1/kv/" + j.Keyspace + "/" + j.Key }

// document returns a JSON object of about size bytes. changeDigit keeps it valid.
func document(size int) []byte {
	b := []byte(`{"n":1000000`)
	for i := 0; len(b) < size; i++ {
		b = fmt.Appendf(b, `,"field%d":"%x"`, i, uint64(i+1)*0x9e3779b97f4a7c15)
	}
	return append(b, '}')
}

func changeDigit(document []byte) []byte {
	changed := slices.Clone(document)
	changed[6] = '0' + (changed[6]+1)%10
	return changed
}

// open sends a bare request. header has names and values in turn.
func (u *user) open(method, path string, body []byte, header ...string) *http.Response {
	r, err := http.NewRequest(method, u.Nodes[0].URL()+path, bytes.NewReader(body))
	assert.OK(u.t, err)
	r.Header.Set("Content-Type", mediaJSON)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	resp, err := http.DefaultClient.Do(r)
	assert.OK(u.t, err)
	return resp
}

// request is like open, but reads the response into u.body.
func (u *user) request(method, path string, body []byte, header ...string) http.Header {
	resp := u.open(method, path, body, header...)
	defer resp.Body.Close()
	u.body.Reset()
	if _, err := u.body.ReadFrom(resp.Body); err != nil || resp.StatusCode >= 300 || bytes.Contains(u.body.Bytes(), []byte(`"code"`)) {
		u.t.Fatalf("%s %s: %s, %.300s, %v", method, path, resp.Status, &u.body, err)
	}
	return resp.Header
}

func (u *user) get(j job)     { u.request("GET", j.path(), nil) }
func (u *user) put(j job)     { u.request("PUT", j.path(), j.value) }
func (u *user) operate(j job) { u.request("POST", j.path(), []byte(increment)) }

func (u *user) operateLocally(j job) { u.request("POST", j.path()+"?w=local", []byte(increment)) }

func (u *user) patch(j job) {
	u.request("PATCH", j.path(), patchOf(j.value), "Content-Type", "application/merge-patch+json")
}

func (u *user) updateThrice(j job) {
	for range 3 {
		u.update(j)
	}
}

// operateInAllZones sends a local operation to each node at once, so that their queues make a fork.
func (u *user) operateInAllZones(j job) {
	var requests sync.WaitGroup
	for _, n := range u.Nodes {
		c := u.Client(n.ID)
		requests.Go(func() {
			if err := applyOne(u.t.Context(), c, j, dynamo.CallOptions{W: "local"}); err != nil {
				u.t.Error(err)
			}
		})
	}
	requests.Wait()
}

func (u *user) putDelete(j job) {
	u.put(j)
	u.request("DELETE", j.path(), nil)
}

func inKeyspace(keyspace string, call func(*user, job)) func(*user, job) {
	return func(u *user, j job) {
		j.Keyspace = keyspace
		call(u, j)
	}
}

// createTwice makes two concurrent first puts of a key, and reads it. Without rules, that returns both values.
func (u *user) createTwice(j job) {
	read := func(status int) string {
		resp := u.open("GET", j.path(), nil)
		defer resp.Body.Close()
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != status {
			u.t.Fatalf("GET %s: %s, %v", j.path(), resp.Status, err)
		}
		return resp.Header.Get("X-Dynamo-Context")
	}
	first, second := read(http.StatusNotFound), read(http.StatusNotFound)
	u.request("PUT", j.path(), j.value, "X-Dynamo-Context", first)
	u.request("PUT", j.path(), changeDigit(j.value), "X-Dynamo-Context", second)
	if j.Keyspace == plainKeyspace {
		read(http.StatusMultipleChoices)
	} else {
		read(http.StatusOK)
	}
}

func (u *user) createSet(j job) {
	u.request("PUT", j.path(), j.value, "If-Match", u.request("PUT", j.path(), j.value, "If-None-Match", "*").Get("ETag"))
}

func (u *user) update(j job) {
	j.Keyspace = plainKeyspace
	context := u.request("GET", j.path(), nil).Get("X-Dynamo-Context")
	u.request("PUT", j.path(), changeDigit(u.body.Bytes()), "X-Dynamo-Context", context)
}

// batch has an idempotency key, as that of a client has, so its writes get receipts.
func (u *user) batch(keyspace string, lines []byte) {
	for part := range slices.Chunk(slices.Collect(bytes.Lines(lines)), 1000) {
		u.request("POST", "/v1/kv/"+keyspace, bytes.Join(part, nil), "Content-Type", "application/x-ndjson", "Idempotency-Key", u.newName())
	}
}

// lines returns a line of a batch for each key. It has the key and the other fields.
func (j job) lines(fields string) (lines []byte) {
	for i := range j.Keys {
		lines = fmt.Appendf(lines, `{"key":"%s%d",%s}`+"\n", j.Key, i, fields)
	}
	return lines
}

func (j job) puts() []byte {
	return j.lines(`"op":"put","content_type":"application/json","value_base64":"` + base64.StdEncoding.EncodeToString(j.value) + `"`)
}

func (u *user) batchPut(j job) {
	j.Key = u.newName() + "-"
	u.batch(plainKeyspace, j.puts())
}

func (u *user) batchGet(j job) {
	u.batch(fmt.Sprint("keys-", j.Keys), job{Key: "k", Keys: j.Keys}.lines(`"op":"get"`))
}

func pages(values string) func(*user, job) {
	return func(u *user, j job) {
		for after, more := "", true; more; {
			u.request("GET", "/v1/kv/"+j.Keyspace+"?limit=1000&values="+values+"&after="+after, nil)
			_, next, found := bytes.Cut(u.body.Bytes(), []byte(`"next":"`))
			next, _, _ = bytes.Cut(next, []byte(`"`))
			after, more = string(next), found
		}
	}
}

func (u *user) watch(j job) {
	resp := u.open("GET", "/v1/watch/"+j.Keyspace+"?snapshot=true&values=true", nil)
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); string(lines.Bytes()) != "event: ready"; {
		if !lines.Scan() {
			u.t.Fatalf("the watch has ended: %s, %v", resp.Status, lines.Err())
		}
	}
}

func (u *user) history(j job) { u.request("GET", "/v1/history/rules/"+j.Key+"?limit=1000", nil) }

// convertRows makes a JSON object of each row, in one pass.
func (u *user) convertRows(j job) {
	f, err := os.Open(j.file + ".csv")
	assert.OK(u.t, err)
	defer f.Close()
	rows, out := csv.NewReader(f), json.NewEncoder(io.Discard)
	for row, err := rows.Read(); err == nil; row, err = rows.Read() {
		_ = out.Encode(struct{ ID, Name, Price, City string }{row[0], row[1], row[2], row[3]}) // Discard never fails
	}
}

// parse decodes the two siblings of a merge.
func (u *user) parse(j job) {
	assert.OK(u.t, json.Unmarshal(j.value, new(any)))
	assert.OK(u.t, json.Unmarshal(j.value, new(any)))
}

func (u *user) check(_ any, err error) { assert.OK(u.t, err) }

func (u *user) goGet(j job) {
	u.check(u.goClient.Get(u.t.Context(), j.Keyspace, j.Key, dynamo.CallOptions{}))
}

func (u *user) goPut(j job) {
	u.check(u.goClient.Put(u.t.Context(), j.Keyspace, j.Key, j.value, dynamo.CallOptions{ContentType: mediaJSON}))
}

func (u *user) goPutDelete(j job) {
	u.goPut(j)
	u.check(u.goClient.Delete(u.t.Context(), j.Keyspace, j.Key, dynamo.CallOptions{}))
}

func (u *user) goCreateSet(j job) {
	o := dynamo.CallOptions{ContentType: mediaJSON}
	created, err := u.goClient.Create(u.t.Context(), j.Keyspace, j.Key, j.value, o)
	assert.OK(u.t, err)
	u.check(u.goClient.CompareAndSet(u.t.Context(), j.Keyspace, j.Key, created.ETag, j.value, o))
}

func (u *user) goUpdate(j job) {
	u.check(u.goClient.Update(u.t.Context(), j.Keyspace, j.Key, func(v dynamo.Value) ([]byte, error) { return changeDigit(v.Bytes), nil }))
}

func (u *user) goOperate(j job) {
	u.check(u.goClient.Apply(u.t.Context(), j.Keyspace, j.Key, []byte(increment), dynamo.CallOptions{}))
}

func (u *user) goOperateLocally(j job) {
	assert.OK(u.t, applyOne(u.t.Context(), u.goClient, j, dynamo.CallOptions{W: "local"}))
}

func (u *user) goPatch(j job) {
	u.check(u.goClient.Patch(u.t.Context(), j.Keyspace, j.Key, patchOf(j.value), dynamo.CallOptions{}))
}

func (u *user) goBatchPut(j job) {
	u.goBatch(j, dynamo.BatchItem{Op: dynamo.BatchPut, Value: j.value, ContentType: mediaJSON})
}

func (u *user) goBatchGet(j job) { u.goBatch(j, dynamo.BatchItem{Op: dynamo.BatchGet}) }

func (u *user) goBatch(j job, item dynamo.BatchItem) {
	items := slices.Repeat([]dynamo.BatchItem{item}, j.Keys)
	for i := range items {
		items[i].Key = j.Key + strconv.Itoa(i)
	}
	u.check(u.goClient.Batch(u.t.Context(), j.Keyspace, items, dynamo.BatchOptions{}))
}

func goScan(values bool) func(*user, job) {
	return func(u *user, j job) {
		for _, err := range u.goClient.Scan(u.t.Context(), j.Keyspace, dynamo.ScanOptions{Values: values}) {
			if err != nil {
				u.t.Fatal(err)
			}
		}
	}
}

func (u *user) goWatch(j job) {
	for e, err := range u.goClient.Watch(u.t.Context(), j.Keyspace, dynamo.WatchOptions{Snapshot: true, Values: true}) {
		if err != nil {
			u.t.Fatal(err)
		}
		if e.Type == dynamo.EventReady {
			return
		}
	}
}
