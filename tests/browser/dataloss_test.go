package browser

import (
	"testing"

	"dynamo/tests/testcluster"
)

// testDataLoss removes a node that has the only copy of some partitions. This requires an extra
// confirmation besides the node's name.
func (s *suite) testDataLoss(t *testing.T) {
	c := startCluster(t, s.Binary, testcluster.Nodes(t, 4), "keyspaces: [{name: single, n: 1, r: 1, w: 1}]\n")
	c.Node("n2").Kill()
	p := open(t, s.browser, c.Nodes[0].URL()+"/#/members/n2")
	p.click(button("Remove…"))
	p.waitForText("Keyspace single: no copy of")
	p.fill(field("Type n2 to confirm"), "n2")
	p.click(button("Remove n2"))
	accept := element{"checkbox", "Accept the loss of data"}
	p.waitForFocus(accept) // the browser has refused to submit the form
	p.waitForNoText("Started:")
	p.click(accept)
	p.click(button("Remove n2"))
	p.waitForText("n2 is removed")
}
