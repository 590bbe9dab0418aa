package record

import "dynamo/node/model/causal"

// Succession has the hashes that a node has computed while it replaced one object of a key by another. A replica
// that makes the same replacement would compute the same. The zero value describes nothing.
type Succession struct {
	// Previous is the hash of the replaced object, or zero if the key was new. Hash is that of the new one.
	Previous, Hash causal.Hash
	// TreeChange is the exclusive or of the two objects' items in the hash tree.
	TreeChange [16]byte
}

// IsZero reports whether s describes nothing.
func (s Succession) IsZero() bool { return s.Hash == causal.Hash{} }
