package measure

import (
	"errors"
	"fmt"
	"io"
	"net"
)

// ports allocates free loopback addresses. The range is below the ephemeral ports, which an outgoing
// connection could take before the server listens.
type ports struct{ first, last, next int }

// parsePorts parses FIRST-LAST. seed selects the first port, to keep concurrent runs apart.
func parsePorts(text string, seed int) (*ports, error) {
	var p ports
	var rest string
	if n, _ := fmt.Sscanf(text+" .", "%d-%d %s", &p.first, &p.last, &rest); n != 3 || rest != "." || p.first < 1 || p.last > 65535 || p.last-p.first < 31 {
		return nil, fmt.Errorf("-ports must be FIRST-LAST, with 32 ports or more, not %q", text)
	}
	p.next = p.first + seed*32%(p.last-p.first+1)
	return &p, nil
}

// take returns n unused addresses. It continues after the previous call, to avoid ports whose
// connections are still closing.
func (p *ports) take(n int) ([]string, error) {
	var free []string
	for range p.last - p.first + 1 {
		address := fmt.Sprintf("127.0.0.1:%d", p.next)
		p.next++
		if p.next > p.last {
			p.next = p.first
		}
		if isFree(address) {
			free = append(free, address)
		}
		if len(free) == n {
			return free, nil
		}
	}
	return nil, fmt.Errorf("no %d free ports from %d to %d", n, p.first, p.last)
}

func isFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	probes := []io.Closer{l}
	u, err := net.ListenPacket("udp", address) // dynamo's gossip
	if err == nil {
		probes = append(probes, u)
	}
	for _, p := range probes {
		err = errors.Join(err, p.Close())
	}
	return err == nil
}
