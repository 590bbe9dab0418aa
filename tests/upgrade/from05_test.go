package upgrade_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"dynamo/tests/testcluster"
)

func TestRollingUpgradeFrom05(t *testing.T) { testUpgradeWithinFormat5(t, release05) }
func TestRollingUpgradeFrom06(t *testing.T) { testUpgradeWithinFormat5(t, release06) }

// These releases have storage format 5, so a downgrade works while that is active.
func testUpgradeWithinFormat5(t *testing.T, commit string) {
	current, previous := builder.Binary(t), releaseBinary(t, commit)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 3)})}
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	testcluster.Eventually(t, "activate format 5", func() error { return c.putKeyspace(`{"max_bytes":1000000000}`) })
	c.waitForFormat(5, 5)
	checkMixed := c.prepare("mixed")
	checkUpgraded := c.prepare("upgraded")
	stopLoad := c.startLoad()
	defer stopLoad()

	c.restart("n1", current)
	checkMixed()
	c.checkKeyedWrites()
	c.moveWatch("n1", "n2", "n1")

	c.restart("n2", current)
	checkWrittenWhileMixed := c.prepare("written-while-mixed")
	c.restart("n3", current, belowFormat7)
	checkUpgraded()
	checkWrittenWhileMixed()

	checkDowngraded := c.prepare("downgraded")
	for _, id := range slices.Backward(c.IDs()) {
		c.restart(id, previous)
	}
	checkDowngraded()
	c.wantNoErrorsLogged()
}

// checkKeyedWrites sends n1 the writes whose lookups and releases need other messages beside older nodes. Each is
// then repeated through n2.
func (c *cluster) checkKeyedWrites() {
	var clients sync.WaitGroup
	for i := range 12 {
		clients.Go(func() {
			target := fmt.Sprintf("/v1/kv/stock/keyed-%d?timeout=30s", i)
			for _, write := range []struct {
				method, body string
				headers      []string
			}{
				{"PUT", `{"count":1}`, []string{"Idempotency-Key", "create", "If-None-Match", "*"}},
				{"POST", `{"add":{"count":1}}`, []string{"Idempotency-Key", "add"}},
				{"DELETE", "", []string{"Idempotency-Key", "delete"}},
			} {
				for _, via := range []string{"n1", "n2"} {
					resp := c.send(via, write.method, target, write.body, write.headers...)
					isReplay := resp.Header.Get("Idempotent-Replayed") == "true"
					if resp.Status != 204 || isReplay != (via == "n2") {
						c.t.Errorf("%s %s via %s: got %d %s, replayed=%t", write.method, target, via, resp.Status, resp.Body, isReplay)
					}
				}
			}
		})
	}
	clients.Wait()
}
