package admission

import (
	"net"
	"net/netip"
	"slices"

	"dynamo/node/config"
)

// DNS caches keep the old IP address of a restarted container, or the absence of its name, for up
// to a minute. A node therefore remembers the IP address of each member's latest admitted connection,
// and the transport dials it if the member's name fails.
//
// In a rolling update, n1 restarts while the names of n2 and n3 are still outdated, and they know
// only the old address of n1. So the addresses are stored on disk, and are passed on in the
// credentials for nodes that have a new disk.

// LastIP returns the IP address at which a node was last seen, or "".
func (c *Controller) LastIP(node string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.local.LastIP[node]
}

// Connected records the IP address of an admitted connection.
func (c *Controller) Connected(node, ip string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setLastIP(node, ip)
}

// setLastIP records the IP address of a node that is dialled by name. c.mu must be held.
func (c *Controller) setLastIP(node, ip string) {
	hasName := func(a Address) bool {
		host, _, _ := net.SplitHostPort(config.CanonicalAddress(a.Peer))
		return !isIP(host)
	}
	if c.mu.local.LastIP[node] != ip && isIP(ip) && slices.ContainsFunc(c.candidates(node), hasName) {
		c.mu.local.LastIP[node] = ip
		c.wake.Notify() // to save it
	}
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// sessionIPs returns the IP addresses of the peers that this process has admitted. c.mu must be held.
func (c *Controller) sessionIPs() map[string]string {
	ips := make(map[string]string)
	for node := range c.mu.sessions {
		if ip := c.mu.local.LastIP[node]; ip != "" {
			ips[node] = ip
		}
	}
	return ips
}

// adoptIPs takes over a peer's addresses for the nodes that this process has not met. c.mu must be held.
func (c *Controller) adoptIPs(ips map[string]string) {
	for node, ip := range ips {
		if node != c.opts.Self && c.mu.sessions[node] == nil {
			c.setLastIP(node, ip)
		}
	}
}
