package upgrade_test

import (
	"testing"

	"dynamo/tests/testcluster"
)

// A client coalesces its calls for each node that is upgraded, and stops that after a downgrade.
func TestCoalescingFollowsTheRelease(t *testing.T) {
	current, previous := builder.Binary(t), previousBinary(t)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: previous, Nodes: testcluster.Nodes(t, 3)})}
	c.Start()
	c.WaitReady()
	callers := c.StartCallers("callers", c.Node("n1").URL(), c.Node("n2").URL(), c.Node("n3").URL())
	callers.Continue()
	c.restart("n1", current, holdFormat()...)
	callers.AwaitCoalescing("n1")
	c.restart("n1", previous)
	callers.Continue()
	if undecided := callers.Check(); undecided > 0 {
		t.Errorf("%d puts are undecided", undecided)
	}
}
