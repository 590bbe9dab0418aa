package node

// Unsure is the former name of Recovering.
//
// Deprecated: Use [Node.Recovering].
func (n *Node) Unsure() bool { return n.Recovering() }
