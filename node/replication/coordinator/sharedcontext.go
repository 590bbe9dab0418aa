package coordinator

import "dynamo/node/model/causal"

// ShareContext replaces the random nonce in the context of a read by a hash of the versions that it
// has seen. If several clients then read the same versions and write the same value, their writes
// count as one. This suits writes that assign a value, as an import does, and would lose
// increments.
func (c *Coordinator) ShareContext(keyspace string, key []byte, token string) (string, error) {
	now := c.settings.ClusterNow()
	t, err := c.settings.Tokens.OpenToken(token, keyspace, key, now, c.contextLifetime())
	if err != nil {
		return "", badContext(err)
	}
	seen := causal.HashOf(causal.AppendDots(nil, t.Seen.All()))
	copy(t.Nonce[:], seen[:])
	return c.sealToken(keyspace, key, t), nil
}
