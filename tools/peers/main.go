// Command peers benchmarks dynamo against etcd, NATS JetStream and Redis on this machine. Each round
// runs the same load on every store, so the ratios hold even if the machine's speed varies.
// "peers incidents" measures how soon dynamo and etcd are back after crashes and pauses.
//
// Every store runs as three processes on loopback. docs/reference/benchmarks.md compares their durability.
package main

import (
	"os"

	"dynamo/tools/peers/measure"
)

func main() { os.Exit(measure.Main(os.Args[1:], dialEtcd)) }
