package sim

// Fair is the former name of ClearSlow.
//
// Deprecated: Use [Cluster.ClearSlow].
func (c *Cluster) Fair() { c.ClearSlow() }

// Flip is the former name of FlipBits.
//
// Deprecated: Use [Cluster.FlipBits].
func (c *Cluster) Flip(id, suffix string) (int, error) { return c.FlipBits(id, suffix) }
