package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
)

// dnsRetryInterval is the pause between attempts to resolve this node's host name.
const dnsRetryInterval = 500 * time.Millisecond

// awaitDNS waits until the host names that this node listens on resolve. A container often starts
// before its DNS record exists.
func (n *Node) awaitDNS(ctx context.Context) error {
	logLimit := cluster.NewLimiter(n.o.Now, cluster.WarnEvery)
	listen := n.self.Listening()
	for _, address := range []string{listen.HTTP, listen.Peer, listen.Gossip} {
		host, isName := hostName(address)
		for isName {
			_, err := n.o.Lookup(ctx, host)
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("the host name %s of this node: %w", host, err)
			}
			if logLimit.Allow(host) {
				n.log.Warn("waiting for DNS: the host name of this node does not resolve yet", "host", host, "err", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(dnsRetryInterval):
			}
		}
	}
	n.unreachableReason = n.diagnoseLoopback(ctx)
	if n.unreachableReason != "" {
		n.log.Error("other machines cannot reach this node", "reason", n.unreachableReason)
	}
	return nil
}

// diagnoseLoopback returns an explanation if this node's host name resolves to loopback while other
// nodes are remote, and "" otherwise. This is common on Debian and Ubuntu, where /etc/hosts maps
// the machine's name to 127.0.1.1.
func (n *Node) diagnoseLoopback(ctx context.Context) string {
	host, isName := hostName(n.self.Listening().Peer)
	if !isName {
		return ""
	}
	own, loopback := n.lookup(ctx, host)
	if !loopback {
		return ""
	}
	for _, other := range n.o.Cluster.Nodes {
		if ip, remote := n.remoteAddress(ctx, other); remote {
			return fmt.Sprintf("%s is %s on this machine, and node %s is at %s: correct /etc/hosts, or set listen.peer and listen.gossip in the cluster file",
				host, own, other.ID, ip)
		}
	}
	return ""
}

// remoteAddress returns another node's IP address, and whether it is not a loopback address.
func (n *Node) remoteAddress(ctx context.Context, other config.Node) (ip string, remote bool) {
	if other.ID == n.o.ID {
		return "", false
	}
	host, isName := hostName(other.Peer)
	if !isName {
		a, err := netip.ParseAddr(host)
		return host, err == nil && !a.IsLoopback() && !a.IsUnspecified()
	}
	ip, loopback := n.lookup(ctx, host)
	return ip, ip != "" && !loopback
}

// lookup returns an address of a host, and whether all of them are loopback addresses.
func (n *Node) lookup(ctx context.Context, host string) (ip string, loopback bool) {
	ips, err := n.o.Lookup(ctx, host)
	if err != nil || len(ips) == 0 {
		return "", false
	}
	for _, ip := range ips {
		if a, err := netip.ParseAddr(ip); err != nil || !a.IsLoopback() {
			return ip, false
		}
	}
	return ips[0], true
}

// hostName returns the host of an address, and whether it is a name that has to be looked up.
func hostName(address string) (host string, isName bool) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "localhost" {
		return host, false
	}
	_, err = netip.ParseAddr(host)
	return host, err != nil
}
