// Package ports reserves loopback ports for tests that run servers in other processes or restart
// them.
package ports

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
)

const (
	// The range from first to last is below the ephemeral ports. An outgoing connection of any
	// process could take an ephemeral port before the server binds it.
	first, last = 10000, 32000
	// blockSize is the number of ports that are reserved together. A test reserves a block by
	// listening on its first port for the duration of the test, so that other processes skip it.
	blockSize = 32
)

// Free returns n addresses that are unused for both TCP and UDP. They are not returned to any other
// test until t ends.
func Free(t testing.TB, n int) []string {
	t.Helper()
	var out []string
	const blocks = (last - first) / blockSize
	for i := range blocks {
		if len(out) >= n {
			return out[:n]
		}
		base := first + blockSize*((os.Getpid()+i)%blocks)
		claim, err := net.Listen("tcp", address(base))
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = claim.Close() })
		for port := base + 1; port < base+blockSize; port++ {
			if isFree(address(port)) {
				out = append(out, address(port))
			}
		}
	}
	t.Fatal("no free ports")
	return nil
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func isFree(address string) bool {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	probes := []io.Closer{l}
	u, err := net.ListenPacket("udp", address)
	if err == nil {
		probes = append(probes, u)
	}
	for _, p := range probes {
		err = errors.Join(err, p.Close())
	}
	return err == nil
}
