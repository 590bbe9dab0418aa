package door

import "net"

// Leave is the former name of StartDraining.
//
// Deprecated: Use [Door.StartDraining].
func (d *Door) Leave() error { return d.StartDraining() }

// Shut is the former name of Shutdown.
//
// Deprecated: Use [Door.Shutdown].
func (d *Door) Shut() error { return d.Shutdown() }

// Empty is the former name of Drained.
//
// Deprecated: Use [Door.Drained].
func (d *Door) Empty() <-chan struct{} { return d.Drained() }

// HasEnded is the former name of ReachedEOF.
//
// Deprecated: Use [ReachedEOF].
func HasEnded(nc net.Conn) bool { return ReachedEOF(nc) }

// LingerOn is the former name of EnableLinger.
//
// Deprecated: Use [EnableLinger].
func LingerOn(nc net.Conn) { EnableLinger(nc) }

// Wait returns at once.
//
// Deprecated: A Door no longer has goroutines to wait for.
func (d *Door) Wait() {}
