package storm

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
)

// keyName identifies a key and its keyspace.
type keyName struct{ keyspace, key string }

// String returns keyspace/key.
func (n keyName) String() string { return n.keyspace + "/" + n.key }

// recorder records the operations of all clients. It is safe for concurrent use.
type recorder struct {
	mu   sync.Mutex
	keys map[keyName][]history.Operation
	// shown holds the fingerprint of the first response with each ETag.
	shown map[keyETag]string
	// carts holds the written carts by key and write ID.
	carts map[keyName]map[string]map[string]int
}

type keyETag struct {
	keyName
	etag string
}

func newRecorder() *recorder {
	return &recorder{keys: map[keyName][]history.Operation{}, shown: map[keyETag]string{}, carts: map[keyName]map[string]map[string]int{}}
}

func (b *recorder) add(k keyName, o history.Operation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.keys[k] = append(b.keys[k], o)
}

func (b *recorder) history(k keyName) []history.Operation {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.keys[k])
}

// names lists the keys in order.
func (b *recorder) names() []keyName {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.SortedFunc(maps.Keys(b.keys), func(x, y keyName) int {
		return slices.Compare([]string{x.keyspace, x.key}, []string{y.keyspace, y.key})
	})
}

// addCart records a cart that is about to be written.
func (b *recorder) addCart(k keyName, write string, items map[string]int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.carts[k] == nil {
		b.carts[k] = map[string]map[string]int{}
	}
	b.carts[k][write] = maps.Clone(items)
}

// checkResponse returns the guarantee that a response violates, or "". An ETag identifies the
// versions and the resolver, so it must have the same bytes on all nodes at all times. A cart must
// be the merge of the writes whose marks it contains.
func (b *recorder) checkResponse(k keyName, a coordinator.Response) (promise, detail string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, now := keyETag{k, a.ETag}, fingerprint(a)
	if was, ok := b.shown[at]; ok && was != now {
		return "equal versions show equal bytes", fmt.Sprintf("%s showed %s and shows %s", a.ETag, was, now)
	}
	b.shown[at] = now
	if k.keyspace != carts || a.Value == nil {
		return "", ""
	}
	var c cart
	if err := json.Unmarshal(a.Value.Bytes, &c); err != nil {
		return "reads return only written values", err.Error()
	}
	want := map[string]int{}
	for _, w := range c.writes() {
		want = mergeMax(want, b.carts[k][w])
	}
	if !maps.Equal(want, c.Items) {
		return "a merged value matches its siblings", fmt.Sprintf("the cart %v should be %v", c.Items, want)
	}
	return "", ""
}

// fingerprint summarizes the values and content types of a response.
func fingerprint(a coordinator.Response) string {
	s := ""
	if a.Value != nil {
		s = "value " + digest(a.Value.Bytes) + a.Value.ContentType
	}
	for _, v := range a.Siblings {
		s += " sibling " + digest(v.Bytes) + v.ContentType
	}
	return s
}

// digest returns the length and a short hash of b.
func digest(b []byte) string {
	h := fnv.New64a()
	_, _ = h.Write(b) // never fails
	return fmt.Sprint(len(b), "-", hex.EncodeToString(h.Sum(nil)))
}
