// Package launcher runs all nodes of a cluster file as child processes, for "dynamo up".
package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/moving"
	"dynamo/node/cluster/certs"
	"dynamo/node/config"
)

const (
	readyTimeout = 30 * time.Second
	pollInterval = 50 * time.Millisecond
)

// Options describe the cluster to launch. All fields except ServeFlags are required.
type Options struct {
	// Cluster is the content of File, with its secrets read.
	Cluster *config.Cluster
	File    string
	// ServeFlags are passed to "dynamo serve" for each node.
	ServeFlags []string
	// StopTimeout is the time that a node may take to stop gracefully. It is killed a second later.
	StopTimeout time.Duration
	// Out receives the summary of the ready cluster, and Logs the log lines of the nodes. Neither may
	// block, and Logs must be safe for concurrent use.
	Out, Logs io.Writer
}

// Run starts one process of this binary for each node, and prints a summary once they are ready. It
// returns when ctx is done or all nodes have exited, and leaves no process running.
func Run(ctx context.Context, o Options) error {
	if err := checkFree(o.Cluster); err != nil {
		return err
	}
	l := &launcher{Options: o}
	return l.run(ctx)
}

// checkFree verifies that all addresses are unused. Otherwise another cluster on the same ports could
// answer the readiness checks.
func checkFree(cfg *config.Cluster) error {
	var errs []error
	for _, n := range cfg.Nodes {
		listen := n.Listening()
		for _, a := range []struct{ key, address string }{{"http", listen.HTTP}, {"peer", listen.Peer}, {"gossip", listen.Gossip}} {
			l, err := net.Listen("tcp", a.address)
			if err != nil {
				errs = append(errs, fmt.Errorf("node %s: %s: %w", n.ID, a.key, err))
				continue
			}
			_ = l.Close() // a probe
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("%d address(es) are unavailable, including %w; is another cluster running?", len(errs), errs[0])
}

// launcher is the state of Run.
type launcher struct {
	Options
	clients map[string]*client.Client // by URL
	// ready has the URLs of the ready nodes, in file order. inactive maps the nodes that are not full
	// members to their status, or to "" if the cluster does not know them.
	ready    []string
	inactive map[string]string
}

func (l *launcher) run(ctx context.Context) error {
	if err := l.newClients(); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var children []*child
	stop := func() {
		stopAll(children, l.StopTimeout+time.Second)
		wg.Wait()
	}
	for _, n := range l.Cluster.Nodes {
		c, err := l.start(self, n.ID, &wg)
		if err != nil {
			stop()
			return err
		}
		children = append(children, c)
	}
	if err := l.waitReady(ctx, children); err != nil {
		stop()
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	l.printSummary()
	err = l.watch(ctx, children)
	stop()
	return err
}

// waitReady waits until /readyz succeeds on every node. It skips nodes that are not full members,
// since they may need an administrator.
func (l *launcher) waitReady(ctx context.Context, children []*child) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	t := time.NewTicker(pollInterval)
	defer t.Stop()
	for {
		waiting := l.pollReadiness(ctx)
		if dead := firstDead(children); dead != nil {
			return fmt.Errorf("node %s exited: %s", dead.id, dead.exitReason())
		}
		if len(waiting) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %s was not ready within %v", waiting[0], readyTimeout)
		case <-t.C:
		}
	}
}

// pollReadiness updates l.ready and l.inactive, and returns the nodes to keep waiting for.
func (l *launcher) pollReadiness(ctx context.Context) (waiting []string) {
	l.ready, l.inactive = nil, make(map[string]string)
	for _, n := range l.Cluster.Nodes {
		resp, err := l.clients[l.url(n)].Do(ctx, client.Request{Method: http.MethodGet, Path: "/readyz"})
		// Another node may have taken the port since checkFree.
		if err == nil && resp.Header.Get(client.HeaderNode) == n.ID {
			l.ready = append(l.ready, l.url(n))
		} else {
			waiting = append(waiting, n.ID)
		}
	}
	if len(waiting) == 0 || len(l.ready) == 0 {
		return waiting
	}
	members, err := moving.Statuses(ctx, l.clients[l.ready[0]])
	if err != nil {
		return waiting
	}
	return slices.DeleteFunc(waiting, func(id string) bool {
		if members[id] == "up" {
			return false
		}
		l.inactive[id] = members[id]
		return true
	})
}

func (l *launcher) url(n config.Node) string {
	if l.Cluster.TLS.HTTP == config.TLSOff {
		return "http://" + n.HTTP
	}
	return "https://" + n.HTTP
}

// newClients creates a client for each node. With TLS, the client trusts exactly the node's
// certificate instead of verifying the host name, because the certificate may not include the
// address in the cluster file.
func (l *launcher) newClients() (err error) {
	l.clients = map[string]*client.Client{}
	for _, n := range l.Cluster.Nodes {
		transport := &http.Transport{DisableKeepAlives: true}
		if t := l.Cluster.TLS.ForNode(n.ID); t.HTTP != config.TLSOff {
			if transport.TLSClientConfig, err = certs.PinnedConfig(cmp.Or(t.HTTPCert, t.Cert)); err != nil {
				return fmt.Errorf(`node %s: tls: %w; "dynamo certs" creates certificates`, n.ID, err)
			}
		}
		o := client.Options{Endpoints: []string{l.url(n)}, HTTP: &http.Client{Transport: transport}}
		if len(l.Cluster.Tokens) > 0 {
			o.Token = l.Cluster.Tokens[0].Token // every role may read the cluster's status
		}
		if l.clients[l.url(n)], err = client.New(o); err != nil {
			return err
		}
	}
	return nil
}

func (l *launcher) printSummary() {
	w := tabwriter.NewWriter(l.Out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "NODE\tZONE\tURL\tDATA")
	for _, n := range l.Cluster.Nodes {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", n.ID, n.Zone, l.url(n), n.Data)
	}
	_ = w.Flush() // best-effort output
	endpoint, curlFlags := l.ready[0], ""
	if t := l.Cluster.TLS.ForNode(l.Cluster.Nodes[0].ID); t.HTTP != config.TLSOff && t.HTTPCert == "" {
		endpoint, curlFlags = endpoint+" --ca "+t.CA, "--cacert "+t.CA+" "
	}
	for _, n := range l.Cluster.Nodes {
		status, inactive := l.inactive[n.ID]
		join := fmt.Sprintf("dynamo cluster join %s -f %s --endpoint %s", n.ID, l.File, endpoint)
		switch {
		case !inactive:
		case status == "":
			fmt.Fprintf(l.Out, "\nNode %s is not a member of the cluster yet. To add it:\n  %s\n", n.ID, join)
		case status == "removed":
			fmt.Fprintf(l.Out, "\nNode %s was removed from the cluster. Take it out of the file; or start it with an empty data directory, and:\n  %s\n", n.ID, join)
		default:
			fmt.Fprintf(l.Out, "\nNode %s is %s. To see its progress:\n  dynamo cluster transfers --endpoint %s\n", n.ID, status, endpoint)
		}
	}
	first, last := strings.TrimPrefix(l.ready[0], "http://"), strings.TrimPrefix(l.ready[len(l.ready)-1], "http://")
	fmt.Fprintf(l.Out, "\nCluster %q is ready. Web console: %s/\nTry:\n  curl -X PUT %s/v1/kv/default/hello -d world\n  curl %s/v1/kv/default/hello\nCtrl-C stops all nodes.\n",
		l.Cluster.Name, l.ready[0], curlFlags+first, curlFlags+last)
}

// watch blocks until ctx is done or all nodes have exited. The cluster tolerates the exit of single
// nodes.
func (l *launcher) watch(ctx context.Context, children []*child) error {
	died := make(chan *child)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, c := range children {
		wg.Go(func() {
			select {
			case <-c.done:
				select {
				case died <- c:
				case <-ctx.Done():
				}
			case <-ctx.Done():
			}
		})
	}
	for alive := len(children); alive > 0; {
		select {
		case <-ctx.Done():
			return nil
		case c := <-died:
			alive--
			l.log(c.id, fmt.Sprintf("node exited: %s; %d of %d nodes are left", c.exitReason(), alive, len(children)))
		}
	}
	return errors.New("all nodes have exited")
}
