package config

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
)

// maxWeight bounds the weight of a node.
const maxWeight = 1000

// ValidateNode validates a node by the rules of the cluster file, and returns a *FieldError for the
// first invalid setting. It ignores Data, which only concerns the node itself.
func ValidateNode(n Node) error {
	for _, name := range []struct{ field, value string }{{"id", n.ID}, {"zone", n.Zone}} {
		if !IsName(name.value) {
			return &FieldError{name.field, fmt.Sprintf("%s is not allowed here: expected %s", quote(name.value), nameRule)}
		}
	}
	if wrong := checkWeight(n.Weight); wrong != "" {
		return &FieldError{"weight", wrong}
	}
	seen := make(map[string]string)
	for _, a := range n.addresses() {
		if a.address == "" {
			return &FieldError{a.key, "the address is missing; expected host:port"}
		}
		if err := checkAddress(a.address); err != nil {
			return &FieldError{a.key, fmt.Sprintf("%s is not host:port: %s", quote(a.address), err)}
		}
		canonical := CanonicalAddress(a.address)
		if other := seen[canonical]; other != "" {
			return &FieldError{a.key, fmt.Sprintf("%s is already used for %s", quote(a.address), other)}
		}
		seen[canonical] = a.key
	}
	return nil
}

func checkWeight(w int) (wrong string) {
	if w < 1 || w > maxWeight {
		return fmt.Sprintf("%d is out of the range 1 to %d", w, maxWeight)
	}
	return ""
}

// namedAddress is one of a node's addresses with its key in the file.
type namedAddress struct{ key, address string }

func (n Node) addresses() []namedAddress { return Addresses{n.HTTP, n.Peer, n.Gossip}.named() }

func (a Addresses) named() []namedAddress {
	return []namedAddress{{"http", a.HTTP}, {"peer", a.Peer}, {"gossip", a.Gossip}}
}

// Listening returns the addresses that the node listens on.
func (n Node) Listening() Addresses {
	return Addresses{cmp.Or(n.Listen.HTTP, n.HTTP), cmp.Or(n.Listen.Peer, n.Peer), cmp.Or(n.Listen.Gossip, n.Gossip)}
}

// Hosts returns the hosts of the node's HTTP, peer and gossip addresses.
func (n Node) Hosts() []string {
	var hosts []string
	for _, a := range n.addresses() {
		if host, _, err := net.SplitHostPort(a.address); err == nil {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Dialable returns n with addresses that other nodes can dial. It moves a wildcard address (0.0.0.0
// or ::) to Listen, and advertises the host of another of n's addresses instead.
func (n Node) Dialable() Node {
	public := ""
	for _, a := range []string{n.Peer, n.Gossip, n.HTTP} {
		if host, _, err := net.SplitHostPort(a); err == nil && !isWildcard(host) {
			public = host
			break
		}
	}
	if public == "" {
		return n
	}
	for _, a := range []struct{ address, listen *string }{{&n.HTTP, &n.Listen.HTTP}, {&n.Peer, &n.Listen.Peer}, {&n.Gossip, &n.Listen.Gossip}} {
		if host, port, err := net.SplitHostPort(*a.address); err == nil && isWildcard(host) {
			*a.listen = cmp.Or(*a.listen, *a.address)
			*a.address = net.JoinHostPort(public, port)
		}
	}
	return n
}

func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsUnspecified()
}

// machine identifies a node's machine by the host of its peer address.
func (n Node) machine() string {
	host, _, err := net.SplitHostPort(CanonicalAddress(n.Peer))
	if err != nil {
		return ""
	}
	return host
}
