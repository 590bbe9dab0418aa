package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"time"
)

// incidentsCommand is the first argument that selects runIncidents.
const incidentsCommand = "incidents"

const (
	nodeCount = 3
	// leadTime passes between the loss of the first node and the fault of the second.
	leadTime = 2 * time.Second
	// faultTime is how long the nodes of an incident are stopped or paused.
	faultTime = time.Second
	// calmTime is how long all kinds of request must succeed before an incident counts as over.
	calmTime = 2 * time.Second
	// healthTimeout bounds the wait until all nodes have caught up, which takes long after a large import.
	healthTimeout = 10 * time.Minute
	// importedValueBytes is the size of an imported value.
	importedValueBytes = 100
)

// incident is a fault after which a quorum returns.
type incident struct {
	title string
	// down is the number of nodes that are killed first, and stay down.
	down int
	// hit is the number of further nodes that get the signal, and return after faultTime.
	hit    int
	signal syscall.Signal
}

func incidents() []incident {
	return []incident{
		{title: "all are killed and restarted", hit: 3, signal: syscall.SIGKILL},
		{title: "one is down, another restarts", down: 1, hit: 1, signal: syscall.SIGTERM},
		{title: "one is down, another crashes", down: 1, hit: 1, signal: syscall.SIGKILL},
		{title: "two pause for 1 s", hit: 2, signal: syscall.SIGSTOP},
	}
}

func (in incident) isPause() bool { return in.signal == syscall.SIGSTOP }

// incidentStore is a store whose processes can be interrupted. Node i is process i of its cluster.
type incidentStore interface {
	store
	nodes() *cluster
	// prepareProbes creates what probe needs, apart from the imported keys.
	prepareProbes(ctx context.Context) error
	// probe sends the request with the given number to one node. It opens a connection of its own, so that no
	// client's pause between reconnects is measured.
	probe(ctx context.Context, node int, kind requestKind, number int) error
	// checkSynced returns an error unless a node has caught up with the others.
	checkSynced(ctx context.Context, node int) error
	// listenAddresses returns the addresses on which the nodes listen once they have opened their data, or nil
	// if they listen before that.
	listenAddresses() []string
}

// incidentOptions holds the flags of runIncidents.
type incidentOptions struct {
	options
	limit time.Duration
}

func parseIncidents(args []string, stderr io.Writer) (o incidentOptions, err error) {
	f := flag.NewFlagSet("peers "+incidentsCommand, flag.ContinueOnError)
	f.SetOutput(stderr)
	o.registerSetup(f)
	stores := f.String("stores", "dynamo,etcd", "comma-separated `names` of the stores to measure")
	f.IntVar(&o.Keys, "keys", 200000, "number of keys to import first")
	f.IntVar(&o.Rounds, "rounds", 3, "number of times that each incident occurs")
	f.DurationVar(&o.limit, "limit", 30*time.Second, "longest wait for requests to succeed after an incident")
	if err := o.parseSetup(f, args); err != nil {
		return o, err
	}
	if o.Keys < 1 || o.Rounds < 1 || o.limit <= calmTime {
		return o, usageError{fmt.Errorf("-keys and -rounds must be at least 1, and -limit more than %s", calmTime)}
	}
	if o.stores, err = choose("store", *stores, []string{"dynamo", "etcd"}); err != nil {
		return o, usageError{err}
	}
	return o, nil
}

// runIncidents measures for how long each kind of request fails in each incident, and prints a Markdown table.
func runIncidents(ctx context.Context, args []string, etcd DialEtcd, stdout, stderr io.Writer) error {
	o, err := parseIncidents(args, stderr)
	if err != nil {
		return err
	}
	rows, r, err := setUp(ctx, o.options, etcd, stderr)
	if err != nil {
		return err
	}
	if len(r.Missing) > 0 {
		return fmt.Errorf("failed to install %s", r.Missing[0].Store)
	}
	var results []storeOutages
	for _, row := range rows {
		outages, err := measureIncidents(ctx, o, row, stderr)
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		results = append(results, storeOutages{productTitle(row.name, []report{r}), outages})
	}
	_, err = io.WriteString(stdout, incidentTable(o.Keys, o.Rounds, results))
	return err
}

// measureIncidents starts a store, imports the keys, and returns the outage of each round by incident.
func measureIncidents(ctx context.Context, o incidentOptions, row contender, progress io.Writer) (_ map[incident][]outage, err error) {
	b := bench{settings: settings{Clients: 1}, data: o.data, progress: progress}
	session, err := b.openSession(ctx, row, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, session.close()) }()
	s := session.store.(incidentStore)
	if err := s.prepareProbes(ctx); err != nil {
		return nil, err
	}
	fmt.Fprintf(progress, "%s: importing %d keys\n", row.name, o.Keys)
	if err := session.fill(ctx, o.Keys, importedEntry); err != nil {
		return nil, err
	}

	p := startProber(ctx, s.probe)
	defer p.stop()
	outages := map[incident][]outage{}
	for round := range o.Rounds {
		for _, in := range incidents() {
			if err := awaitHealth(ctx, s, p); err != nil {
				return nil, fmt.Errorf("before %q: %w", in.title, err)
			}
			// Each round hits other nodes, because it matters whether etcd's leader is among them.
			result, err := in.run(ctx, s, p, round, o.limit)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", in.title, err)
			}
			fmt.Fprintf(progress, "%s: round %d, %s: %s\n", row.name, round+1, in.title, result)
			outages[in] = append(outages[in], result)
		}
	}
	return outages, nil
}

func importedKey(n int) string { return fmt.Sprintf("imported-%08d", n) }

func importedEntry(n int, rnd *rand.Rand) entry {
	value := make([]byte, importedValueBytes)
	for i := range value {
		value[i] = byte(rnd.Uint32())
	}
	return entry{key: importedKey(n), value: value}
}

// awaitHealth waits until all nodes have caught up, and all kinds of request succeed.
func awaitHealth(ctx context.Context, s incidentStore, p *prober) error {
	p.sendTo(0, 1, 2)
	return s.nodes().readyWithin(ctx, healthTimeout, func(ctx context.Context) error {
		for node := range nodeCount {
			if err := s.checkSynced(ctx, node); err != nil {
				return err
			}
		}
		return p.checkCalm(time.Time{})
	})
}

// run causes the incident, beginning with the node first. It returns with all processes running again.
func (in incident) run(ctx context.Context, s incidentStore, p *prober, first int, limit time.Duration) (outage, error) {
	c := s.nodes()
	order := []int{first % nodeCount, (first + 1) % nodeCount, (first + 2) % nodeCount}
	down, up := order[:in.down], order[in.down:]
	hit, spared := up[:in.hit], up[in.hit:]
	if len(down) > 0 {
		p.sendTo(up...)
		if err := c.end(ctx, syscall.SIGKILL, down); err != nil {
			return outage{}, err
		}
		pause(ctx, leadTime)
	}

	began := time.Now()
	p.sendTo(spared...)
	if err := in.interrupt(ctx, c, hit); err != nil {
		return outage{}, err
	}
	pause(ctx, faultTime)
	returned := time.Now()
	if err := in.resume(c, hit); err != nil {
		return outage{}, err
	}
	p.sendTo(up...)

	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var listening time.Time
	if addresses := s.listenAddresses(); addresses != nil && !in.isPause() {
		listening = awaitQuorum(waiting, addresses, up)
	}
	for p.checkCalm(returned) != nil && waiting.Err() == nil {
		pause(waiting, probeInterval)
	}
	result := p.outage(began, returned, listening)
	if err := c.restart(down); err != nil {
		return result, err
	}
	return result, errors.Join(ctx.Err(), c.checkRunning())
}

func (in incident) interrupt(ctx context.Context, c *cluster, nodes []int) error {
	if in.isPause() {
		return c.signal(in.signal, nodes)
	}
	return c.end(ctx, in.signal, nodes)
}

func (in incident) resume(c *cluster, nodes []int) error {
	if in.isPause() {
		return c.signal(syscall.SIGCONT, nodes)
	}
	return c.restart(nodes)
}

// awaitQuorum returns the time at which a majority of all nodes accepts connections, or at which ctx has ended.
func awaitQuorum(ctx context.Context, addresses []string, up []int) time.Time {
	listens := func(node int) bool {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[node])
		return err == nil && conn.Close() == nil
	}
	for waiting := slices.Clone(up); ; pause(ctx, 5*time.Millisecond) {
		waiting = slices.DeleteFunc(waiting, listens)
		if len(up)-len(waiting) > nodeCount/2 || ctx.Err() != nil {
			return time.Now()
		}
	}
}
