package upgrade_test

import (
	"slices"
	"testing"

	"dynamo/tests/testcluster"
)

// Release 0.5 has the same storage formats, so a downgrade works even while the latest one is active.
func TestRollingUpgradeFrom05(t *testing.T) {
	current, previous := builder.Binary(t), releaseBinary(t, release05)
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
	c.moveWatch("n1", "n2", "n1")

	c.restart("n2", current)
	checkWrittenWhileMixed := c.prepare("written-while-mixed")
	c.restart("n3", current)
	checkUpgraded()
	checkWrittenWhileMixed()

	checkDowngraded := c.prepare("downgraded")
	for _, id := range slices.Backward(c.IDs()) {
		c.restart(id, previous)
	}
	checkDowngraded()
	c.wantNoErrorsLogged()
}
