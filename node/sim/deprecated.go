package sim

// Fair is the former name of ClearSlow.
//
// Deprecated: Use [Cluster.ClearSlow].
func (c *Cluster) Fair() { c.ClearSlow() }

// Flip is the former name of FlipBits.
//
// Deprecated: Use [Cluster.FlipBits].
func (c *Cluster) Flip(id, suffix string) (int, error) { return c.FlipBits(id, suffix) }

// Reboot does nothing.
//
// Deprecated: A node keeps nothing in its machine's memory, so every start is like one after a reboot.
func (c *Cluster) Reboot(id string) {}
