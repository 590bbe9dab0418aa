package upgrade_test

import (
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestRollingUpgradeFrom04(t *testing.T) {
	current, previous := builder.Binary(t), releaseBinary(t, release04)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 3)})}
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	useFormat4 := c.beginRestore()
	assert.OK(c.t, useFormat4())
	checks := map[string]func(){}
	for _, phase := range []string{"mixed", "postponed", "downgraded", "upgraded", "activated"} {
		checks[phase] = c.prepare(phase)
	}
	stopLoad := c.startLoad()
	defer stopLoad()

	c.restart("n1", current)
	c.waitForFormat(4, 4)
	c.wantRefusal(c.putKeyspace(`{"strict":true}`), 409, "n2 runs release 0.4")
	checks["mixed"]()
	c.moveWatch("n1", "n2", "n1")

	c.restart("n2", current, "--max-format", "4")
	c.restart("n3", current, "--max-format", "4")
	c.waitForFormat(4, 4)
	checks["postponed"]()

	checkNewData := c.prepare("written-while-postponed")
	for _, id := range slices.Backward(c.IDs()) {
		c.restart(id, previous)
	}
	checks["downgraded"]()
	checkNewData()

	for _, id := range c.IDs() {
		c.restart(id, current, belowFormat7)
	}
	checks["upgraded"]()

	testcluster.Eventually(t, "activate format 5", func() error { return c.putKeyspace(`{"strict":true}`) })
	c.waitForFormat(5, 6)
	checks["activated"]()
	c.wantNoErrorsLogged()

	c.wantLockedOut("n3", previous, 5)
	c.restart("n3", current)
}
