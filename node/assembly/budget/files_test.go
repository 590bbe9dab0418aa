package budget

import "testing"

func TestShareFiles(t *testing.T) {
	for _, c := range []struct{ files, connections, tables, clients int }{
		{0, 4096, 1000, 4096},
		{1 << 20, 4096, 1000, 4096},
		{1 << 19, 1_000_000, 1000, 1<<19 - 1450},
		{65536, 4096, 1000, 4096},
		{4096, 4096, 1000, 2646},
		{1024, 4096, 256, 512},
		{256, 4096, 64, 128},
		{256, 100, 64, 100},
		{1, 4096, 0, 1},
	} {
		if tables, clients := shareFiles(c.files, c.connections); tables != c.tables || clients != c.clients {
			t.Errorf("%d files, %d connections: %d tables, %d clients; want %d and %d", c.files, c.connections, tables, clients, c.tables, c.clients)
		}
	}
}
