package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/config"
	"dynamo/node/versions"
	"dynamo/resolver"
)

// offline holds the flags of the commands that run a resolver without a cluster.
type offline struct {
	configFile  string
	clusterFile string
}

func (o *offline) register(c *cobra.Command) {
	c.Flags().StringVar(&o.configFile, "config", "", "configuration file to pass to the module's dynamo_configure_v1")
	c.Flags().StringVarP(&o.clusterFile, "file", "f", "", "cluster file whose limits apply; default: the default limits")
}

// limits returns the resolver limits of the cluster file, or the defaults.
func (o *offline) limits() (resolver.Limits, error) {
	if o.clusterFile == "" {
		limits := resolver.DefaultLimits()
		limits.ExtraFuelPerByte = versions.ResolverLimits(config.DefaultLimits()).ExtraFuelPerByte
		return limits, nil
	}
	cluster, err := config.Load(o.clusterFile, func(name string) (string, bool) {
		if v, ok := os.LookupEnv(name); ok {
			return v, true
		}
		// Resolver authors may not have the secrets, which do not affect the limits.
		return "not-set-" + name + strings.Repeat("-", 32), true
	})
	if err != nil {
		return resolver.Limits{}, err
	}
	return versions.ResolverLimits(cluster.Limits), nil
}

// with calls withResolver with the configuration and limits that the flags select.
func (o *offline) with(ctx context.Context, stderr io.Writer, file string, use func(m resolverfile.Loaded) error) error {
	var configuration []byte
	var err error
	if o.configFile != "" {
		if configuration, err = os.ReadFile(o.configFile); err != nil {
			return err
		}
	}
	limits, err := o.limits()
	if err != nil {
		return err
	}
	return withResolver(ctx, stderr, file, configuration, limits, use)
}

// warn prints warnings about a module.
func warn(stderr io.Writer, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(stderr, "warning:", w)
	}
}

// withResolver loads a resolver, prints its warnings and calls use.
func withResolver(ctx context.Context, stderr io.Writer, file string, configuration []byte, limits resolver.Limits, use func(m resolverfile.Loaded) error) error {
	logger := slog.New(slog.NewTextHandler(stderr, nil))
	return resolverfile.With(ctx, logger, file, configuration, limits, func(m resolverfile.Loaded) error {
		warn(stderr, versions.ModuleWarnings(m.Module))
		return use(m)
	})
}
