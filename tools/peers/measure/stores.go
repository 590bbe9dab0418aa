package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// store is one system under test.
type store interface {
	start(ctx context.Context, dir string) error        // returns once the store accepts writes
	dial(ctx context.Context, client int) (conn, error) // spreads clients over the nodes that serve them
	usage() (usage, error)                              // of its processes
	stop()                                              // ends its processes and waits for them
}

// conn is the connection of one client.
type conn interface {
	put(ctx context.Context, e entry) error
	get(ctx context.Context, key string) error
	putAll(ctx context.Context, batch []entry) error
	close()
}

// contender is one store configuration to measure. It has one row in each result table.
type contender struct {
	name  string
	store string // the name of its storeSpec
	group string // stores of one group acknowledge writes in a comparable way
	open  func() store
	// sharedClients is the number of client objects that all callers use, or 0 if each has its own.
	sharedClients int
}

const (
	synced   = "synced"
	buffered = "unsynced"
	noStore  = "no store" // compared with the first of all stores
)

// storeSpec describes a selectable store. dynamo gets a row for each build.
type storeSpec struct {
	name, group string
	server      string // the program to install
	product     string // its name in the documentation
}

func storeSpecs() []storeSpec {
	return []storeSpec{
		{"dynamo", synced, "", ""},
		{"dynamo-secret", synced, "", ""}, // its nodes encrypt their traffic
		{"etcd", synced, "etcd", "etcd"},
		{"nats-sync", synced, "nats-server", "NATS"},
		{"redis-always", synced, "redis-server", "Redis"},
		{"dynamo-buffered", buffered, "", ""},
		{"nats", buffered, "nats-server", "NATS"},
		{"redis", buffered, "redis-server", "Redis"},
		{"bare", noStore, "", ""},
	}
}

func storeNames() (names []string) {
	for _, o := range storeSpecs() {
		names = append(names, o.name)
	}
	return names
}

// missingStore is a store that could not be installed.
type missingStore struct {
	Store  string `json:"store"`
	Reason string `json:"reason"`
}

// contenders installs the chosen stores. It returns their rows and the stores that are unavailable.
func (i *installer) contenders(ctx context.Context, chosen []string, builds []build, memory string, p *ports, etcd DialEtcd) ([]contender, []missingStore, error) {
	var rows []contender
	var missing []missingStore
	for _, o := range storeSpecs() {
		if !slices.Contains(chosen, o.name) {
			continue
		}
		if variant, isDynamo := strings.CutPrefix(o.name, "dynamo"); isDynamo {
			for _, b := range builds {
				path, err := i.check(ctx, b.name, b.path, "version")
				if err != nil {
					return nil, nil, fmt.Errorf("no dynamo binary to measure: %w", err)
				}
				row, durability := contender{name: b.name + variant, store: o.name, group: o.group}, "sync"
				if o.group == buffered {
					durability = "buffered"
				}
				row.open = func() store {
					return &dynamoStore{cluster: cluster{ports: p}, binary: path, durability: durability, memory: memory, hasSecret: variant == "-secret"}
				}
				rows = append(rows, row)
			}
			continue
		}
		binary, err := i.install(ctx, o.server)
		if ctx.Err() != nil {
			return nil, nil, errors.New("interrupted")
		}
		if err != nil {
			missing = append(missing, missingStore{Store: o.name, Reason: err.Error()})
			continue
		}
		rows = append(rows, contender{name: o.name, store: o.name, group: o.group, open: func() store {
			switch o.server {
			case "etcd":
				return &etcdStore{cluster: cluster{ports: p}, binary: binary, open: etcd}
			case "nats-server":
				return &natsStore{cluster: cluster{ports: p}, binary: binary, sync: o.group == synced}
			case "redis-server":
				return &redisStore{cluster: cluster{ports: p}, binary: binary, always: o.group == synced}
			default:
				return &bareStore{cluster: cluster{ports: p}}
			}
		}})
	}
	return rows, missing, nil
}
