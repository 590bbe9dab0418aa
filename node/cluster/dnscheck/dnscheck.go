// Package dnscheck checks at startup that a node's host names resolve to addresses that other
// machines can reach. Start reading at [Checker.Wait].
package dnscheck

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/config"
)

// retryInterval is the pause between attempts to resolve this node's host name.
const retryInterval = 500 * time.Millisecond

// Checker checks the host names of one node. All fields are required.
type Checker struct {
	Self config.Node
	// Nodes lists the nodes of the cluster file.
	Nodes  []config.Node
	Lookup func(ctx context.Context, host string) ([]string, error)
	Logger *slog.Logger
}

// Wait blocks until the host names that this node listens on resolve. A container often starts
// before its DNS record exists. If other machines cannot reach the resolved address, Wait logs and
// returns the reason.
func (c Checker) Wait(ctx context.Context) (unreachableReason string, err error) {
	listen := c.Self.Listening()
	for _, address := range []string{listen.HTTP, listen.Peer, listen.Gossip} {
		host, isName := hostName(address)
		for isName {
			_, err := c.Lookup(ctx, host)
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				return "", fmt.Errorf("the host name %s of this node: %w", host, err)
			}
			c.Logger.Warn("waiting for DNS: the host name of this node does not resolve yet", "host", host, "err", err)
			jobs.Pause(ctx, retryInterval)
		}
	}
	unreachableReason = c.diagnoseLoopback(ctx)
	if unreachableReason != "" {
		c.Logger.Error("other machines cannot reach this node", "reason", unreachableReason)
	}
	return unreachableReason, nil
}

// diagnoseLoopback returns an explanation if this node's host name resolves to loopback while other
// nodes are remote, and "" otherwise. This is common on Debian and Ubuntu, where /etc/hosts maps
// the machine's name to 127.0.1.1.
func (c Checker) diagnoseLoopback(ctx context.Context) string {
	host, isName := hostName(c.Self.Listening().Peer)
	if !isName {
		return ""
	}
	own, loopback := c.lookup(ctx, host)
	if !loopback {
		return ""
	}
	for _, other := range c.Nodes {
		if ip, remote := c.remoteAddress(ctx, other); remote {
			return fmt.Sprintf("%s is %s on this machine, and node %s is at %s: correct /etc/hosts, or set listen.peer and listen.gossip in the cluster file",
				host, own, other.ID, ip)
		}
	}
	return ""
}

// remoteAddress returns another node's IP address, and whether it is not a loopback address.
func (c Checker) remoteAddress(ctx context.Context, other config.Node) (ip string, remote bool) {
	if other.ID == c.Self.ID {
		return "", false
	}
	host, isName := hostName(other.Peer)
	if !isName {
		a, err := netip.ParseAddr(host)
		return host, err == nil && !a.IsLoopback() && !a.IsUnspecified()
	}
	ip, loopback := c.lookup(ctx, host)
	return ip, ip != "" && !loopback
}

// lookup returns an address of a host, and whether all of them are loopback addresses.
func (c Checker) lookup(ctx context.Context, host string) (ip string, loopback bool) {
	ips, err := c.Lookup(ctx, host)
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
