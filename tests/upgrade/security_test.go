package upgrade_test

import (
	"testing"

	"dynamo/tests/testcluster"
)

// With a secret, the releases must agree on the handshake, its encryption and the signatures of contexts.
func TestUpgradeWithSecret(t *testing.T) {
	const file = `secret: the-secret-of-the-upgraded-cluster
tokens: [{name: ops, token: ops-token, role: admin}]
`
	current := builder.Binary(t)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: previousBinary(t), Nodes: testcluster.Nodes(t, 3), YAML: file, Token: "ops-token",
	})}
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	defer c.startLoad()()
	for _, id := range c.IDs() {
		c.restart(id, current)
	}
	c.wantNoErrorsLogged()
}
