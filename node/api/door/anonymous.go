package door

import (
	"net"
	"time"
)

// evictAfter is how long a new connection has to authenticate before another may take its place.
const evictAfter = 2 * time.Second

// SetAuthenticated records that the client has presented a valid token.
func SetAuthenticated(nc net.Conn) {
	c, ok := nc.(*conn)
	if !ok || c.authenticated.Swap(true) {
		return
	}
	c.door.mu.Lock()
	defer c.door.mu.Unlock()
	c.door.mu.anonymous.Remove(c.element)
}

// AnonymousFor returns the age of a connection that has not authenticated, and otherwise 0.
func AnonymousFor(nc net.Conn) time.Duration {
	c, ok := nc.(*conn)
	if !ok || c.authenticated.Load() {
		return 0
	}
	return c.door.opts.Now().Sub(c.opened)
}

// evictAnonymousLocked closes the oldest unauthenticated connection, so that idle connections without a
// token cannot lock clients out.
func (d *Door) evictAnonymousLocked() {
	oldest := d.mu.anonymous.Front()
	if oldest == nil || !d.opts.RequiresToken() {
		return
	}
	c, _ := oldest.Value.(*conn)
	if AnonymousFor(c) >= evictAfter {
		d.closeLocked(c)
	}
}
