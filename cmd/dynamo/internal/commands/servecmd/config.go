package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/cmd/dynamo/internal/commands/resolvercmd"
	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/config"
	"dynamo/node/services/resolvers"
	"dynamo/resolver/laws"
)

// NewConfig returns the command "dynamo config".
func NewConfig() *cobra.Command {
	var file string
	var format cli.Output
	check := &cobra.Command{
		Use:   "check FILE",
		Short: "Parse and check a cluster file",
		Long: `Reports each error with its file, line, column and key, and suggests corrections for
misspelt keys. Also reports missing resolvers, a short secret, and nodes that other machines could reach
without authentication or TLS. Loads and tests scripts and merge rules as an upload does.
Warns of issuers whose tokens may get more access than intended, or none.
Prints a summary if the file is valid.

  dynamo config check configs/local.yaml`,
		Args: cli.FileArgument(&file),
		RunE: func(c *cobra.Command, _ []string) error {
			if file == "" {
				return cli.UsageError{Err: errors.New("config check needs FILE")}
			}
			cfg, err := config.Load(file, os.LookupEnv)
			if err != nil {
				return err
			}
			if err := checkEnvironment(cfg); err != nil {
				return err
			}
			if err := checkResolverSources(c.Context(), c.ErrOrStderr(), cfg); err != nil {
				return err
			}
			cli.Warn(c.ErrOrStderr(), issuerWarnings(cfg))
			if format == cli.OutputJSON {
				return cli.PrintJSON(c, summaryOf(cfg))
			}
			w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 3, ' ', 0)
			fmt.Fprintf(w, "cluster %s: %d partitions, N=%d R=%d W=%d\n\n", cfg.Name, cfg.Partitions, cfg.Replication.N, cfg.Replication.R, cfg.Replication.W)
			if cfg.TLS.Peers != config.TLSOff {
				fmt.Fprintf(w, "TLS: peers %s, http %s; each node checks its certificate when it starts\n\n", cfg.TLS.Peers, cfg.TLS.HTTP)
			}
			if issuers := summaryOf(cfg).Issuers; len(issuers) > 0 {
				fmt.Fprintf(w, "issuers: %s; each node loads jwks when it starts\n\n", strings.Join(issuers, ", "))
			}
			fmt.Fprintln(w, "NODE\tZONE\tWEIGHT\tHTTP\tPEER\tGOSSIP\tDATA")
			for _, n := range cfg.Nodes {
				fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%s\t%s\n", n.ID, n.Zone, n.Weight, n.HTTP, n.Peer, n.Gossip, n.Data)
			}
			fmt.Fprintln(w, "\nKEYSPACE\tN\tR\tW\tCONFLICT\tRESOLVER")
			for _, k := range cfg.BootstrapKeyspaces() {
				fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\n", k.Name, k.N, config.FormatQuorum(k.R, k.LocalR), config.FormatQuorum(k.W, k.LocalW), k.Conflict, k.Resolver)
			}
			if err := w.Flush(); err != nil {
				return err
			}
			fmt.Fprintln(c.OutOrStdout(), "\nok")
			return nil
		},
	}
	format.Register(check)
	check.Flags().StringVarP(&file, "file", "f", "", "the same as the argument FILE")
	return cli.Group("config", "Check cluster files", check)
}

// summary is the JSON output of "config check". It omits secrets.
type summary struct {
	Cluster     string            `json:"cluster"`
	Partitions  int               `json:"partitions"`
	Replication map[string]int    `json:"replication"`
	Secret      bool              `json:"secret"`
	TLS         map[string]string `json:"tls,omitempty"`
	Tokens      []string          `json:"tokens"`
	Issuers     []string          `json:"issuers,omitempty"`
	Nodes       []summaryNode     `json:"nodes"`
	Keyspaces   []summaryKeyspace `json:"keyspaces"`
}

type summaryNode struct {
	ID     string `json:"id"`
	Zone   string `json:"zone"`
	Weight int    `json:"weight"`
	HTTP   string `json:"http"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	Data   string `json:"data"`
}

type summaryKeyspace struct {
	Name       string `json:"name"`
	N          int    `json:"n"`
	R          int    `json:"r"`
	W          int    `json:"w"`
	LocalR     bool   `json:"local_r,omitempty"`
	LocalW     bool   `json:"local_w,omitempty"`
	Conflict   string `json:"conflict"`
	Resolver   string `json:"resolver,omitempty"`
	Durability string `json:"durability"`
}

func summaryOf(cfg *config.Cluster) summary {
	s := summary{
		Cluster: cfg.Name, Partitions: cfg.Partitions, Secret: cfg.HasSecret(), Tokens: []string{},
		Replication: map[string]int{"n": cfg.Replication.N, "r": cfg.Replication.R, "w": cfg.Replication.W},
	}
	if cfg.TLS.Peers != config.TLSOff {
		s.TLS = map[string]string{"peers": cfg.TLS.Peers.String(), "http": cfg.TLS.HTTP.String()}
	}
	for _, t := range cfg.Tokens {
		s.Tokens = append(s.Tokens, t.Name)
	}
	for _, issuer := range cfg.Issuers {
		s.Issuers = append(s.Issuers, issuer.Name)
	}
	for _, n := range cfg.Nodes {
		s.Nodes = append(s.Nodes, summaryNode{n.ID, n.Zone, n.Weight, n.HTTP, n.Peer, n.Gossip, n.Data})
	}
	for _, k := range cfg.BootstrapKeyspaces() {
		s.Keyspaces = append(s.Keyspaces, summaryKeyspace{k.Name, k.N, k.R, k.W, k.LocalR, k.LocalW, string(k.Conflict), k.Resolver, string(k.Durability)})
	}
	return s
}

func issuerWarnings(cfg *config.Cluster) []string {
	return config.IssuerWarnings(cfg.Issuers, func(name string) bool {
		return slices.ContainsFunc(cfg.BootstrapKeyspaces(), func(k config.Keyspace) bool { return k.Name == name })
	})
}

// checkEnvironment checks the secret files and resolvers that cfg refers to, and that no node is
// exposed without authentication or TLS.
func checkEnvironment(cfg *config.Cluster) error {
	var errs []error
	if _, err := cfg.ReadSecrets(); err != nil {
		errs = append(errs, err)
	}
	for _, n := range cfg.Nodes {
		if err := cfg.CheckExposure(n); err != nil {
			errs = append(errs, err)
			break // one setting is missing, for all nodes
		}
	}
	for _, k := range cfg.BootstrapKeyspaces() {
		if k.Resolver == "" {
			continue
		}
		if strings.HasPrefix(k.Resolver, config.BuiltinPrefix) {
			if _, err := resolverfile.ReadModule(k.Resolver); err != nil {
				errs = append(errs, fmt.Errorf("keyspace %s: resolver: %w", k.Name, err))
			}
			continue
		}
		switch info, err := os.Stat(k.Resolver); {
		case err != nil:
			errs = append(errs, fmt.Errorf("keyspace %s: resolver: %w", k.Name, err))
		case !info.Mode().IsRegular():
			errs = append(errs, fmt.Errorf("keyspace %s: resolver: %s is not a file", k.Name, k.Resolver))
		}
	}
	return errors.Join(errs...)
}

// checkResolverSources reports the scripts and merge rules that an upload would reject.
func checkResolverSources(ctx context.Context, stderr io.Writer, cfg *config.Cluster) error {
	var errs []error
	for _, k := range cfg.BootstrapKeyspaces() {
		media := resolvers.MediaOf(k.Resolver)
		if media == "" {
			continue
		}
		err := resolvercmd.WithResolver(ctx, stderr, k.Resolver, nil, resolvers.ResolverLimits(cfg.Limits), func(m resolverfile.Loaded) error {
			samples, err := laws.SamplesOf(m.Code, m.Module)
			if err != nil {
				return err
			}
			report := laws.CheckModule(ctx, m.Module, k.Name, nil, k.MaxValueBytes, samples, laws.Options{})
			if reason := resolvers.Rejection(media, report); reason != "" {
				return errors.New(reason)
			}
			return ctx.Err()
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("keyspace %s: %w", k.Name, err))
		}
	}
	return errors.Join(errs...)
}
