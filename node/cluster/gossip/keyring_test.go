package gossip

import (
	"reflect"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
)

func TestKeyring(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 2)
	a := n.start(t, "n1", func(o *cluster.GossipOptions) { o.Secret, o.OtherSecrets = "old", []string{"new", "unused"} })
	b := n.start(t, "n2", func(o *cluster.GossipOptions) { o.Secret, o.OtherSecrets = "new", []string{"old"} })
	eventually(t, "nodes with different first secrets connect", func() bool { return a.isUp("n2") && b.isUp("n1") })

	assert.OK(t, a.SetSecrets("new", "next", "new"))
	want := [][]byte{gossipKey("demo", "new"), gossipKey("demo", "next")}
	if got := a.keyring.GetKeys(); !reflect.DeepEqual(got, want) {
		t.Errorf("keys = %x, want %x", got, want)
	}
	assert.OK(t, b.SetSecrets("new"))
	a.SetDigest([32]byte{42})
	eventually(t, "gossip continues", func() bool { return b.digestOf("n1")[0] == 42 })
}
