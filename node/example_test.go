package node_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"

	"dynamo/client"
	"dynamo/node"
	"dynamo/node/config"
	"dynamo/plugins"
)

// This example runs a cluster of one node inside the program. The node merges two writes with a built-in resolver.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file := fmt.Sprintf(`
cluster: example
nodes:
  - {id: n1, http: %s, peer: %s, gossip: %s, data: n1}
keyspaces:
  - {name: tags, resolver: "builtin:set-union"}
limits: {request_timeout: 30s, resolver_timeout: 30s}
`, freeAddresses(3)...)
	cluster, err := config.Parse([]byte(file), config.Options{File: dir + "/cluster.yaml"})
	if err != nil {
		log.Fatal(err)
	}

	ctx := context.Background()
	n, err := node.Open(ctx, node.Options{
		Cluster:  cluster,
		ID:       "n1",
		Logger:   slog.New(slog.DiscardHandler),
		Builtins: plugins.Module,
		Fatal:    func(err error) { log.Fatal(err) },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close(ctx)
	<-n.Ready()

	c, err := client.New(client.Options{Endpoints: []string{"http://" + cluster.Nodes[0].HTTP}})
	if err != nil {
		log.Fatal(err)
	}
	// Neither write has a context, so they are concurrent.
	for _, tags := range []string{`["red"]`, `["blue"]`} {
		if _, err := c.Put(ctx, "tags", "shirt", []byte(tags), client.CallOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	merged, err := c.Get(ctx, "tags", "shirt", client.CallOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", merged.Bytes)
	// Output: ["blue","red"]
}

// freeAddresses lets the example run beside other programs. A real node has fixed addresses.
func freeAddresses(count int) (addresses []any) {
	for range count {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		defer listener.Close()
		addresses = append(addresses, listener.Addr())
	}
	return addresses
}
