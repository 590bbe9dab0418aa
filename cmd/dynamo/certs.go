package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/node/certs"
	"dynamo/node/config"
)

const maxCertificateDays = 3650

// certsFlags are the flags of "dynamo certs".
type certsFlags struct {
	file                      string
	nodes, hosts, removeHosts []string
	days                      int
}

func newCerts() *cobra.Command {
	var f certsFlags
	c := &cobra.Command{
		Use:   "certs -f FILE DIR",
		Short: "Create a CA and TLS certificates for the nodes of a cluster file",
		Long: `Writes ca.pem and ca-key.pem to DIR, unless they exist, and a new ID.pem and ID-key.pem for
each node. A certificate names the node's ID, the hosts of its addresses and localhost. Run the
command again to renew certificates; they keep their names, owner and permissions. Nodes load
changed files without a restart.

  dynamo certs -f cluster.yaml certs
  dynamo certs -f cluster.yaml certs --node n4 --host db.example.com`,
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return usageError{err}
			}
			return f.run(c.OutOrStdout(), args[0])
		},
	}
	c.Flags().StringVarP(&f.file, "file", "f", "", "cluster file")
	c.Flags().StringArrayVar(&f.nodes, "node", nil, "issue a certificate only for this node, repeatable")
	c.Flags().StringArrayVar(&f.hosts, "host", nil, "additional DNS name or IP address, such as that of a load balancer, repeatable")
	c.Flags().StringArrayVar(&f.removeHosts, "remove-host", nil, "DNS name or IP address of the previous certificates to leave out, repeatable")
	c.Flags().IntVar(&f.days, "days", 365, "lifetime of the node certificates")
	return c
}

func (f *certsFlags) check() error {
	if f.file == "" {
		return errors.New("certs needs -f FILE")
	}
	if f.days < 1 || f.days > maxCertificateDays {
		return fmt.Errorf("--days must be from 1 to %d", maxCertificateDays)
	}
	for _, host := range f.hosts {
		if !config.IsHost(strings.TrimPrefix(host, "*.")) {
			return fmt.Errorf("--host %q must be a DNS name or an IP address, without a port", host)
		}
	}
	return nil
}

func (f *certsFlags) run(out io.Writer, dir string) error {
	cfg, err := config.Load(f.file, os.LookupEnv)
	if err != nil {
		return err
	}
	paths, caKey := config.TLSInDir(dir), filepath.Join(dir, "ca-key.pem")
	requests, err := f.requests(cfg, paths, caKey)
	if err != nil {
		return err
	}
	kept, err := f.keptHosts(out, requests)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	ca, err := certs.OpenAuthority(paths.CA, caKey, cfg.Name, time.Now())
	if err != nil {
		return err
	}
	origin := "existing"
	if ca.Created {
		origin = "new"
	}
	fmt.Fprintf(out, "%s: %s CA, expires %s\n", paths.CA, origin, ca.Cert.NotAfter.Format(time.DateOnly))
	for _, r := range requests {
		r.Hosts = append(r.Hosts, kept[r.Node]...)
		cert, err := ca.Issue(r, time.Now())
		if err != nil {
			return fmt.Errorf("node %s: %w", r.Node, err)
		}
		fmt.Fprintf(out, "%s: node %s, expires %s\n", r.Cert, r.Node, cert.NotAfter.Format(time.DateOnly))
		if len(kept[r.Node]) > 0 {
			fmt.Fprintf(out, "   keeps %s\n", strings.Join(kept[r.Node], ", "))
		}
	}
	fmt.Fprintf(out, "\nEach node needs ca.pem and its own ID.pem and ID-key.pem. Keep %s off the nodes.\n", caKey)
	return nil
}

// keptHosts returns, by node, the names of its previous certificate that the request lacks, except for
// those of --remove-host. A damaged certificate is a reason to renew, so it only causes a warning.
func (f *certsFlags) keptHosts(out io.Writer, requests []certs.Request) (map[string][]string, error) {
	contains := func(hosts []string, host string) bool {
		return slices.ContainsFunc(hosts, func(h string) bool { return certs.CanonicalHost(h) == certs.CanonicalHost(host) })
	}
	kept, removed := make(map[string][]string), []string(nil)
	for _, r := range requests {
		previous, err := certs.ReadHosts(r.Cert)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			fmt.Fprintf(out, "warning: node %s: cannot read the names to keep: %v; pass additional names with --host\n", r.Node, err)
		}
		for _, host := range previous {
			switch {
			case contains(r.Hosts, host) || contains([]string{r.Node}, host):
			case contains(f.removeHosts, host):
				removed = append(removed, host)
			default:
				kept[r.Node] = append(kept[r.Node], host)
			}
		}
	}
	for _, host := range f.removeHosts {
		if !contains(removed, host) {
			return nil, fmt.Errorf("--remove-host: no certificate has %q as an additional name", host)
		}
	}
	return kept, nil
}

func (f *certsFlags) requests(cfg *config.Cluster, paths config.TLS, caKey string) ([]certs.Request, error) {
	nodes := slices.Clone(cfg.Nodes)
	for _, id := range f.nodes {
		n, ok := cfg.Node(id)
		if !ok {
			return nil, fmt.Errorf("%s has no node %q", f.file, id)
		}
		if !slices.Contains(nodes, n) { // from node_template
			nodes = append(nodes, n)
		}
	}
	var requests []certs.Request
	taken := []string{paths.CA, caKey}
	for _, n := range nodes {
		files := paths.ForNode(n.ID)
		for _, path := range []string{files.Cert, files.Key} {
			// Some file systems ignore case.
			if slices.ContainsFunc(taken, func(other string) bool { return strings.EqualFold(other, path) }) {
				return nil, fmt.Errorf("node %s: %s would overwrite a file of the CA or of another node", n.ID, path)
			}
			taken = append(taken, path)
		}
		if len(f.nodes) == 0 || slices.Contains(f.nodes, n.ID) {
			requests = append(requests, certs.Request{
				Node:     n.ID,
				Hosts:    slices.Concat(n.Hosts(), f.hosts, []string{"localhost", "127.0.0.1", "::1"}),
				Lifetime: time.Duration(f.days) * 24 * time.Hour,
				Cert:     files.Cert,
				Key:      files.Key,
			})
		}
	}
	return requests, nil
}
