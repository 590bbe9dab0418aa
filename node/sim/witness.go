package sim

import (
	"bytes"
	"sync"
)

// witness is the memory of a machine, which outlives its node's process. It implements replica.Witness.
type witness struct{ values sync.Map }

// Load implements replica.Witness.
func (w *witness) Load(name string) []byte {
	value, _ := w.values.Load(name)
	b, _ := value.([]byte)
	return b
}

// Save implements replica.Witness.
func (w *witness) Save(name string, value []byte) error {
	w.values.Store(name, bytes.Clone(value))
	return nil
}

// copy returns the memory as it is now. A node that was killed keeps running while it is closed, and must
// not change what the next process finds.
func (w *witness) copy() *witness {
	c := &witness{}
	for name, value := range w.values.Range {
		c.values.Store(name, value)
	}
	return c
}

// Reboot clears the memory of a machine whose node is down.
func (c *Cluster) Reboot(id string) { c.witnesses[id] = &witness{} }
