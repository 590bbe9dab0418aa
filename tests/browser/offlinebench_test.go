package browser

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"dynamo/client"
	"dynamo/internal/assert"
)

const (
	benchRounds = 3
	benchEdits  = 100
	// idleTime is longer than the interval of any poll.
	idleTime = 6 * time.Second
)

// BenchmarkOffline measures OfflineCollection with orders of 700 bytes, and PouchDB with the same orders. Run it with
// -benchtime 1x. Repeated steps report their median, and each opening follows a reload.
func BenchmarkOffline(b *testing.B) {
	s := startSite(b, 3)
	for _, count := range []int{1000, 10000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) { s.benchmarkOffline(b, count) })
	}
}

func (s *site) benchmarkOffline(b *testing.B, count int) {
	prefix := fmt.Sprint("orders-", count, "/")
	orders := make([]client.BatchItem, count)
	for i := range orders {
		order := fmt.Sprintf(`{"title":"Order %05d","status":"open","count":0,"items":[{"id":"a","text":%q}]}`, i, strings.Repeat("x", 620))
		orders[i] = client.BatchItem{Op: client.BatchPut, Key: fmt.Sprint(prefix, i), Value: []byte(order), ContentType: "application/json"}
	}
	_, err := s.client.Batch(b.Context(), "docs", orders, client.BatchOptions{})
	assert.OK(b, err)

	// A profile of its own would keep IndexedDB in memory.
	p, link := openIn(b, s.browser, func(*chromedp.Context) {}, s.url), newCable(b, s.Nodes[0].HTTP)
	_, err = chromedp.Call(p.ctx, network.Disable, cdp.Empty{})
	assert.OK(b, err)
	reload := func() {
		p.reload()
		runInTab(connect(p, link), fmt.Sprintf(`Object.assign(window, await import('/pouchdb.js'), { prefix: %q, count: %d, edits: %d })`, prefix, count, benchEdits))
		link.requests.Store(0)
		link.bytes.Store(0)
	}
	samples := map[string][]float64{}
	record := func(unit string, value float64) { samples[unit] = append(samples[unit], value) }
	measure := func(unit, statements string) {
		record(unit, call[float64](p, `async () => { const start = performance.now(); `+statements+`; return performance.now() - start; }`))
	}
	const (
		openOrders  = `window.docs = await openAll(prefix);`
		checkOrders = `if (docs.values.size !== count) throw new Error(docs.values.size + ' orders');`
	)

	reload()
	measure("first-load-ms", openOrders+`await docs.whenSynced();`+checkOrders)
	record("first-load-requests", float64(link.requests.Load()))
	runInTab(p, `await new PouchDB(prefix).bulkDocs([...docs.values].map(([_id, order]) => ({ _id, ...order })))`)
	link.requests.Store(0)
	runInTab(p, fmt.Sprintf(`await new Promise((resolve) => setTimeout(resolve, %d))`, idleTime.Milliseconds()))
	record("idle-requests", float64(link.requests.Load()))

	for round := range benchRounds {
		link.setCut(true)
		reload()
		measure("pouchdb-open-ms", `window.db = new PouchDB(prefix);
			window.docs = { values: new Map((await db.allDocs({ include_docs: true })).rows.map(({ id, doc }) => [id, doc])) };`+checkOrders)
		measure("pouchdb-100-edits-ms", `for (let i = 0; i < edits; i++) await db.put({ ...docs.values.get(prefix + i), count: i })`)
		reload()
		measure("open-offline-ms", openOrders+checkOrders)
		measure("100-edits-ms", `for (let i = 0; i < edits; i++) await docs.edit(prefix + i, (order) => { order.count++; })`)
		link.setCut(false)
		runInTab(p, `await docs.whenSynced()`)
		runInTab(p, `await docs.whenSynced(); await docs.close()`)

		for i := range 10 {
			s.patch(b, fmt.Sprint(prefix, count-1-i), fmt.Sprintf(`{"title":"Round %d"}`, round))
		}
		reload()
		runInTab(p, openOrders)
		measure("catch-up-ms", `await docs.whenSynced()`)
		record("catch-up-requests", float64(link.requests.Load()))
		record("catch-up-bytes", float64(link.bytes.Load()))
		p.waitForValue(`() => docs.values.get(prefix + (count - 1)).title`, fmt.Sprint("Round ", round))
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}
