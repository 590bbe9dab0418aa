package upgrade_test

import (
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// A client coalesces its calls for each node that is upgraded, and stops that after a downgrade.
func TestCoalescingFollowsTheRelease(t *testing.T) {
	current, previous := builder.Binary(t), previousBinary(t)
	c := testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 3)})
	restartN1 := func(binary string, flags ...string) {
		c.Stop("n1")
		c.Node("n1").Binary = binary
		assert.OK(t, c.Node("n1").Start(flags...))
		c.WaitReady("n1")
	}
	c.Start()
	c.WaitReady()
	callers := c.StartCallers("callers", c.URLs()...)
	callers.Continue()
	restartN1(current, holdFormat()...)
	callers.AfterPreviousStops()
	c.AwaitCoalescing("n1")
	restartN1(previous)
	callers.Continue()
	callers.CheckAfterGracefulStops()
}
