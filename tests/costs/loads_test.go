package costs

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
)

// load is a fixed sequence of requests, with the headers that the Go client sends.
type load struct {
	name string
	// start prepares the requests, and returns the function that runs step n.
	start                                 func(*cluster) func(n int)
	warmUpSteps, steps, operationsPerStep int
}

const (
	keys       = 6
	valueBytes = 1024
	products   = 10
	// A larger batch runs until the scheduler preempts it, and the growth of buffers then depends on real time.
	batchKeys = 100

	// The warm-up gives each cart more versions than its past can hold.
	warmUpSteps = 48 * keys
	steps       = 96 * keys
	allSteps    = warmUpSteps + steps
)

func loads() []load {
	return []load{
		{"get", startGets, warmUpSteps, steps, 1},
		{"put", startPuts, warmUpSteps, steps, 1},
		{"cart", startCarts, warmUpSteps, steps, 1},
		{"cart-conflict", startCartConflicts, warmUpSteps / 2, steps / 2, 2},
		{"operation", startOperations, warmUpSteps, steps, 1},
		{"operation-routed", startRoutedOperations, warmUpSteps, steps, 1},
		{"compare-and-set", startCompareAndSet, warmUpSteps, steps, 1},
		{"batch-key", startBatches, 30, 30, batchKeys},
	}
}

func keyPaths(keyspace, prefix string) (paths [keys]string) {
	for i := range paths {
		paths[i] = fmt.Sprintf("/v1/kv/%s/%s-%08d", keyspace, prefix, i)
	}
	return paths
}

func randomValues(count, size int) [][]byte {
	random := rand.NewChaCha8([32]byte{})
	values := make([][]byte, count)
	for i := range values {
		values[i] = make([]byte, size)
		_, _ = random.Read(values[i]) // never fails
	}
	return values
}

// cartAfter returns a cart to which n items have been added, each product in turn.
func cartAfter(n int) []byte {
	b := []byte(`{"lines":[`)
	for sku := range products {
		quantity := 1 + (n+products-1-sku)/products
		b = fmt.Appendf(b, `{"cents":%d,"name":"Loose leaf tea, blend %d, 250 g","qty":%d,"sku":%d},`, 499+150*sku, sku, quantity, sku)
	}
	return append(b[:len(b)-1], "]}"...)
}

func cartVersions() (carts [allSteps/keys + 1][]byte) {
	for n := range carts {
		carts[n] = cartAfter(n)
	}
	return carts
}

func (c *client) get(path string) {
	c.begin(http.MethodGet, path)
	c.header("Accept", "application/json")
	c.send(nil, http.StatusOK)
}

func (c *client) put(path string, value []byte) {
	c.begin(http.MethodPut, path)
	c.send(value, http.StatusNoContent)
}

// createCarts stores the first version of some carts, and returns their paths.
func createCarts(c *cluster, prefix string) [keys]string {
	paths := keyPaths(cartKeyspace, prefix)
	for key, path := range paths {
		client := c.clientFor(key)
		client.begin(http.MethodPut, path)
		client.header("Content-Type", "application/json")
		client.send(cartAfter(0), http.StatusNoContent)
	}
	return paths
}

// replaceCart is the write of an update. n makes its idempotency key unique.
func (c *client) replaceCart(path string, context, cart []byte, n int) {
	c.begin(http.MethodPut, path)
	c.header("Content-Type", "application/json")
	c.header("X-Dynamo-Keep", "ttl, meta")
	c.headerBytes("X-Dynamo-Context", context)
	c.numberHeader("Idempotency-Key", "UPDATEUPDATEUPDATEUPDAT", n)
	c.send(cart, http.StatusNoContent)
}

func startGets(c *cluster) func(int) {
	paths := keyPaths(plainKeyspace, "get")
	for key, value := range randomValues(keys, valueBytes) {
		c.clientFor(key).put(paths[key], value)
	}
	return func(n int) { c.clientFor(n).get(paths[n%keys]) }
}

func startPuts(c *cluster) func(int) {
	paths, values := keyPaths(plainKeyspace, "put"), randomValues(allSteps, valueBytes)
	return func(n int) { c.clientFor(n).put(paths[n%keys], values[n]) }
}

// startCarts reads a cart, and writes it back with one more item.
func startCarts(c *cluster) func(int) {
	paths, carts := createCarts(c, "cart"), cartVersions()
	return func(n int) {
		client, path := c.clientFor(n), paths[n%keys]
		client.get(path)
		client.replaceCart(path, client.context, carts[n/keys+1], n)
	}
}

// startCartConflicts makes two updates of a cart whose reads precede both writes. Both add the same item.
func startCartConflicts(c *cluster) func(int) {
	paths := createCarts(c, "conflict")
	var first, second, cart []byte
	return func(n int) {
		client, path := c.clientFor(n), paths[n%keys]
		client.get(path)
		first = append(first[:0], client.context...)
		client.get(path)
		second = append(second[:0], client.context...)
		cart = addItem(client, cart[:0])
		client.replaceCart(path, first, cart, 2*n)
		client.replaceCart(path, second, cart, 2*n+1)
	}
}

// addItem appends the cart that c has read to dst, with one more of its first product.
func addItem(c *client, dst []byte) []byte {
	from := bytes.Index(c.body, []byte(`"qty":`)) + len(`"qty":`)
	to := from + bytes.IndexByte(c.body[from:], ',')
	dst = append(dst, c.body[:from]...)
	dst = strconv.AppendInt(dst, int64(c.number(c.body[from:to])+1), 10)
	return append(dst, c.body[to:]...)
}

// startOperations adds an item to a cart on the server. Two thirds of the requests have to be forwarded.
func startOperations(c *cluster) func(int) {
	return addOnServer(createCarts(c, "operation"), c.clientFor)
}

// startRoutedOperations is like startOperations, but follows X-Dynamo-Coordinator as the Go client does.
func startRoutedOperations(c *cluster) func(int) {
	var clients [keys]*client
	for key := range clients {
		clients[key] = c.clientFor(key)
	}
	step := addOnServer(createCarts(c, "routed"), func(n int) *client { return clients[n%keys] })
	return func(n int) {
		step(n)
		if node := clients[n%keys].coordinator; len(node) > 0 {
			clients[n%keys] = c.clientOf(string(node))
		}
	}
}

func addOnServer(paths [keys]string, clientFor func(n int) *client) func(int) {
	var operations [products][]byte
	for sku := range operations {
		operations[sku] = fmt.Appendf(nil, `{"add":{"lines.%d.qty":1}}`, sku)
	}
	return func(n int) {
		client := clientFor(n)
		client.begin(http.MethodPost, paths[n%keys])
		client.header("Content-Type", "application/json")
		client.numberHeader("Idempotency-Key", "OPERATIONSCLIENT/", n+1)
		client.send(operations[n/keys%products], http.StatusNoContent)
	}
}

func startCompareAndSet(c *cluster) func(int) {
	paths, values := keyPaths(plainKeyspace, "swap"), randomValues(allSteps, valueBytes)
	var etags [keys][]byte
	return func(n int) {
		client, key := c.clientFor(n), n%keys
		client.begin(http.MethodPut, paths[key])
		if etags[key] == nil {
			client.header("If-None-Match", "*")
		} else {
			client.headerBytes("If-Match", etags[key])
		}
		client.numberHeader("Idempotency-Key", "COMPAREANDSETCOMPAREAND", n)
		client.send(values[n], http.StatusNoContent)
		etags[key] = append(etags[key][:0], client.etag...)
	}
}

// startBatches overwrites the same keys with each batch.
func startBatches(c *cluster) func(int) {
	var lines []byte
	for i, value := range randomValues(batchKeys, valueBytes) {
		lines = fmt.Appendf(lines, `{"op":"put","key":"batch-%08d","value_base64":"%s"}`+"\n", i, base64.StdEncoding.EncodeToString(value))
	}
	return func(n int) {
		client := c.clientFor(n)
		client.begin(http.MethodPost, "/v1/kv/"+plainKeyspace)
		client.header("Content-Type", "application/x-ndjson")
		client.numberHeader("Idempotency-Key", "BATCHBATCHBATCHBATCHBATCH", n)
		client.send(lines, http.StatusOK)
		if stored := bytes.Count(client.body, []byte(`{"status":204,`)); stored != batchKeys {
			c.t.Fatalf("a batch has stored %d keys, want %d", stored, batchKeys)
		}
	}
}
