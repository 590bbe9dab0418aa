package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// incidentsCommand is the first argument that selects runIncidents.
const incidentsCommand = "incidents"

// maxRate bounds -rate, because the load has goroutines and keys in proportion to it.
const maxRate = 20000

// incidentOptions holds the flags of runIncidents.
type incidentOptions struct {
	options
	incidents []incident
	nodes     int
	// clients names the ways in which dynamo is called.
	clients []string
	// rate is in calls per second.
	rate         int
	fault, limit time.Duration
	resolver     string
	// batchLines is the size of the batches that run beside dynamo's load, or 0.
	batchLines int
}

func parseIncidents(args []string, stderr io.Writer) (o incidentOptions, err error) {
	f := flag.NewFlagSet("peers "+incidentsCommand, flag.ContinueOnError)
	f.SetOutput(stderr)
	o.registerSetup(f)
	knownStores := []string{"dynamo", "etcd", "nats-sync"}
	stores := f.String("stores", strings.Join(knownStores, ","), "comma-separated `names` of the stores to measure")
	names := f.String("incidents", strings.Join(incidentNames(), ","), "comma-separated `names` of the incidents")
	clients := f.String("clients", goClient, "comma-separated `names` of dynamo's clients: "+strings.Join(clientNames(), ", "))
	f.IntVar(&o.nodes, "nodes", defaultNodes, "number of nodes, 3 or 5; etcd and NATS keep a replica on each, and dynamo three of each key")
	f.IntVar(&o.rate, "rate", 500, "calls per second")
	f.IntVar(&o.Keys, "keys", 200000, "number of keys to import first")
	f.IntVar(&o.Rounds, "rounds", 3, "number of times that each incident occurs")
	f.DurationVar(&o.fault, "fault", 10*time.Second, "how long one node is killed, silent, cut off or slow")
	f.DurationVar(&o.limit, "limit", 30*time.Second, "longest wait for requests to succeed after an incident")
	f.DurationVar(&o.Settle, "settle", 30*time.Second, "longest wait after the import for the servers to become idle; 0 does not wait")
	f.StringVar(&o.resolver, "resolver", "examples/cart-merge/cart.wasm", "`file` with the resolver of dynamo's carts, or builtin:cart")
	f.IntVar(&o.batchLines, "batches", 0, "also send dynamo one batch after the other, each with this `number` of operations")
	if err := o.parseSetup(f, args); err != nil {
		return o, err
	}
	if o.Keys < 1 || o.Rounds < 1 || o.limit <= calmTime {
		return o, usageError{fmt.Errorf("-keys and -rounds must be at least 1, and -limit more than %s", calmTime)}
	}
	if o.nodes != defaultNodes && o.nodes != maxNodes {
		return o, usageError{fmt.Errorf("-nodes must be %d or %d", defaultNodes, maxNodes)}
	}
	if o.rate < 1 || o.rate > maxRate || o.fault <= 0 {
		return o, usageError{fmt.Errorf("-rate must be from 1 to %d, and -fault must be positive", maxRate)}
	}
	if o.batchLines < 0 || o.batchLines > maxBatchLines {
		return o, usageError{fmt.Errorf("-batches must be from 0 to %d", maxBatchLines)}
	}
	if o.stores, err = choose("store", *stores, knownStores); err != nil {
		return o, usageError{err}
	}
	if o.clients, err = choose("client", *clients, clientNames()); err != nil {
		return o, usageError{err}
	}
	chosen, err := choose("incident", *names, incidentNames())
	if err != nil {
		return o, usageError{err}
	}
	o.incidents = slices.DeleteFunc(incidents(o.nodes), func(in incident) bool { return !slices.Contains(chosen, in.name) })
	return o, nil
}

// runIncidents counts the late calls in each incident, and prints Markdown tables. It prints them also if some
// runs have failed, or after an interruption.
func runIncidents(ctx context.Context, args []string, etcd DialEtcd, stdout, stderr io.Writer) error {
	o, err := parseIncidents(args, stderr)
	if err != nil {
		return err
	}
	rows, r, err := setUp(ctx, o.options, etcd, stderr)
	if err != nil {
		return err
	}
	var errs []error
	for _, m := range r.Missing {
		errs = append(errs, fmt.Errorf("failed to install %s", m.Store))
	}
	var results []runResult
	for _, row := range rows {
		_, isDynamo := row.open().(*dynamoStore)
		bed := &testbed{options: o, row: row, progress: stderr}
		for _, run := range o.plan(productTitle(row.name, []report{r}), isDynamo) {
			result := bed.measure(ctx, run)
			if ctx.Err() != nil {
				break
			}
			fmt.Fprintln(stderr, result)
			results = append(results, result)
			if result.err != nil {
				errs = append(errs, fmt.Errorf("%s: %s: %w", run.subject(), run.title(), result.err))
			}
		}
		errs = append(errs, bed.close())
		if ctx.Err() != nil {
			errs = append(errs, errors.New("interrupted: the tables have only the completed runs"))
			break
		}
	}
	_, err = io.WriteString(stdout, incidentTables(o, results))
	return errors.Join(append(errs, err)...)
}

// role says which node an incident hits first in a store with a leader.
type role string

const (
	anyRole      role = ""
	leaderRole   role = "leader"
	followerRole role = "follower"
)

// incidentRun is one occurrence of an incident.
type incidentRun struct {
	incident      incident
	store, client string
	role          role
	// round counts from 0.
	round int
}

// plan returns the runs of one store.
func (o incidentOptions) plan(store string, isDynamo bool) (runs []incidentRun) {
	clients := []string{goClient}
	if isDynamo {
		clients = o.clients
	}
	for _, in := range o.incidents {
		if in.addsNode && !isDynamo {
			continue
		}
		roles := []role{anyRole}
		if in.hitsMinority && !isDynamo {
			roles = []role{leaderRole, followerRole}
		}
		for _, client := range clients {
			for _, role := range roles {
				for round := range o.Rounds {
					runs = append(runs, incidentRun{incident: in, store: store, client: client, role: role, round: round})
				}
			}
		}
	}
	return runs
}

// subject names the store, and the client unless it is the Go client.
func (r incidentRun) subject() string {
	if r.client == goClient {
		return r.store
	}
	return r.store + ", " + r.client
}

// title distinguishes the runs of one subject.
func (r incidentRun) title() string {
	title := r.incident.title
	if r.role != anyRole {
		title += ": " + string(r.role)
	}
	if r.round > 0 {
		title += fmt.Sprintf(", round %d", r.round+1)
	}
	return title
}
