package ports

import (
	"net"
	"testing"
)

func TestFree(t *testing.T) {
	seen := map[string]bool{}
	for range 3 {
		for _, a := range Free(t, 40) {
			l, err := net.Listen("tcp", a)
			if err != nil || seen[a] {
				t.Fatalf("%s: got duplicate=%v and listen error %v, want a unique free port", a, seen[a], err)
			}
			defer l.Close() //nolint:errcheck // test cleanup
			seen[a] = true
		}
	}
}
