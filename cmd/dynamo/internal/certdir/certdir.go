// Package certdir creates and renews the directory with the CA and the certificates of a cluster, for
// "dynamo certs".
package certdir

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

	"dynamo/node/cluster/certs"
	"dynamo/node/config"
)

// Options select the certificates and their names.
type Options struct {
	// File is the cluster file.
	File string
	// Nodes are the nodes that get a certificate. If it is empty, all do.
	Nodes []string
	// Hosts are added to each certificate. The names of a previous certificate are kept, except for
	// RemoveHosts.
	Hosts, RemoveHosts []string
	// Days is the lifetime of a node's certificate.
	Days int
}

// Write issues the certificates into dir, and creates the CA there unless it exists. It describes each
// file on out.
func Write(out io.Writer, dir string, o Options) error {
	cfg, err := config.Load(o.File, os.LookupEnv)
	if err != nil {
		return err
	}
	paths, caKey := config.TLSInDir(dir), filepath.Join(dir, "ca-key.pem")
	requests, err := o.requests(cfg, paths, caKey)
	if err != nil {
		return err
	}
	kept, err := o.keptHosts(out, requests)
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
func (o Options) keptHosts(out io.Writer, requests []certs.Request) (map[string][]string, error) {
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
			case contains(o.RemoveHosts, host):
				removed = append(removed, host)
			default:
				kept[r.Node] = append(kept[r.Node], host)
			}
		}
	}
	for _, host := range o.RemoveHosts {
		if !contains(removed, host) {
			return nil, fmt.Errorf("--remove-host: no certificate has %q as an additional name", host)
		}
	}
	return kept, nil
}

// requests returns a request for each selected node. It fails if two files would have the same name.
func (o Options) requests(cfg *config.Cluster, paths config.TLS, caKey string) ([]certs.Request, error) {
	nodes := slices.Clone(cfg.Nodes)
	for _, id := range o.Nodes {
		n, ok := cfg.Node(id)
		if !ok {
			return nil, fmt.Errorf("%s has no node %q", o.File, id)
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
		if len(o.Nodes) == 0 || slices.Contains(o.Nodes, n.ID) {
			requests = append(requests, certs.Request{
				Node:     n.ID,
				Hosts:    slices.Concat(n.Hosts(), o.Hosts, []string{"localhost", "127.0.0.1", "::1"}),
				Lifetime: time.Duration(o.Days) * 24 * time.Hour,
				Cert:     files.Cert,
				Key:      files.Key,
			})
		}
	}
	return requests, nil
}
