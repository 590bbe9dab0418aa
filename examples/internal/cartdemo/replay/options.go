package replay

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"dynamo/client"
	"dynamo/examples/internal/cartdemo/shop"
	"dynamo/node/schema"
)

// Options describe a replay. Its flags set the unexported fields.
type Options struct {
	// SumRules are the merge rules of an exact replay without a module.
	SumRules string

	endpoints              []string
	file, keyspace, module string
	token                  string
	clients, limit         int
	seed                   uint64
	retryTimeout           time.Duration
	exact, operations      bool
	// strict applies only if the replay creates the keyspace.
	strict bool
	// removals selects the edits of plan.go.
	removals bool
	// If faults is set, the replay starts its own cluster. dynamo and config are the paths of the
	// binary and the cluster file for it. aged selects the faults of agedReplay.
	faults, aged   bool
	dynamo, config string
}

// RegisterFlags adds the flags of the command to f. module is the default of --resolver.
func (o *Options) RegisterFlags(f *flag.FlagSet, module string) {
	f.String("endpoints", "http://127.0.0.1:7101,http://127.0.0.1:7102,http://127.0.0.1:7103", "the nodes to talk to, separated by commas")
	f.StringVar(&o.file, "file", "", "the events, CSV with the header "+csvHeader+"; may be compressed with gzip")
	f.IntVar(&o.clients, "clients", 8, "how many clients write at the same time")
	f.StringVar(&o.keyspace, "keyspace", "carts", "keyspace of the carts; created if it does not exist")
	f.BoolVar(&o.strict, "strict", false, `create the keyspace with the option strict, as "dynamo resolver upload --create" does`)
	f.IntVar(&o.limit, "limit", 0, "stop after that many events; 0 = all")
	f.StringVar(&o.module, "resolver", module, "a module or a script, uploaded if the keyspace has no resolver yet")
	f.StringVar(&o.token, "token", os.Getenv("DYNAMO_TOKEN"), "bearer token of a cluster with authentication (default $DYNAMO_TOKEN)")
	f.Uint64Var(&o.seed, "seed", 1, "random seed for choosing the first node of each request")
	f.DurationVar(&o.retryTimeout, "patience", defaultRetryTimeout, "time limit for retrying one read or write")
	f.BoolVar(&o.exact, "exact", false, "check every quantity; changes the defaults to the keyspace "+exactKeyspace+" and the rules of sum.yaml")
	f.BoolVar(&o.operations, "operations", false, "send operations instead of reading and writing carts; implies --exact")
	f.BoolVar(&o.faults, "faults", false, "start a temporary cluster, partition it twice and kill a node during the replay; implies --exact")
	f.BoolVar(&o.aged, "aged", false, "like --faults, but let the carts age halfway, replace every disk, and send the rest during a partition; the default --config is "+agedConfig)
	f.BoolVar(&o.removals, "removals", false, "like --faults, but upload --resolver, also remove lines, empty and replace carts, and crash all nodes")
	f.StringVar(&o.dynamo, "dynamo", "bin/dynamo", "with --faults, --aged or --removals: the dynamo binary")
	f.StringVar(&o.config, "config", "configs/local.yaml", "with --faults, --aged or --removals: a cluster file with at least three nodes; its data directories are not touched")
}

// ResolveFlags sets the options that the parsed flags imply, and returns an error if the flags are invalid.
func (o *Options) ResolveFlags(f *flag.FlagSet) error {
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if o.aged && !given["config"] {
		o.config = agedConfig
	}
	o.faults = o.faults || o.aged || o.removals
	o.exact = o.exact || o.operations || o.faults
	if o.exact && !given["keyspace"] {
		o.keyspace = exactKeyspace
	}
	if o.exact && !o.removals && !given["resolver"] {
		o.module = ""
	}
	o.endpoints = strings.Split(f.Lookup("endpoints").Value.String(), ",")
	switch {
	case o.file == "":
		return errors.New("--file is required")
	case o.clients < 1 || o.clients > maxClients:
		return fmt.Errorf("--clients must be from 1 to %d", maxClients)
	case o.aged && given["faults"]:
		return errors.New("--aged has its own faults and cannot be combined with --faults")
	case o.aged && o.removals:
		return errors.New("--aged and --removals cannot be combined")
	case o.faults && given["endpoints"]:
		return errors.New("--faults, --aged and --removals start their own cluster and cannot be combined with --endpoints")
	case !o.faults && (given["dynamo"] || given["config"]):
		return errors.New("--dynamo and --config need --faults, --aged or --removals")
	case o.limit < 0:
		return errors.New("--limit must not be negative")
	case o.retryTimeout <= 0:
		return errors.New("--patience must be positive")
	}
	return nil
}

// keyspaceOptions returns the options with which the replay creates its keyspace.
func (o *Options) keyspaceOptions() schema.KeyspaceChange {
	var change schema.KeyspaceChange
	if o.removals {
		change = schema.KeyspaceChange{N: new(replicas), R: new(2), W: new(2), Ancestors: new(true)}
	}
	if o.strict {
		change.Strict = new(true)
	}
	return change
}

// upload returns the resolver of the replay.
func (o *Options) upload() (client.Upload, error) {
	if o.module == "" {
		return client.Upload{Rules: []byte(o.SumRules)}, nil
	}
	return shop.ReadResolver(o.module)
}
