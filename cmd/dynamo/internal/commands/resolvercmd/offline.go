package resolvercmd

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/config"
	"dynamo/node/services/resolvers"
	"dynamo/resolver"
)

// Offline holds the flags of the commands that run a resolver without a cluster.
type Offline struct {
	configFile  string
	clusterFile string
}

func (o *Offline) register(c *cobra.Command) {
	c.Flags().StringVar(&o.configFile, "config", "", "configuration file to pass to the module's dynamo_configure_v1")
	c.Flags().StringVarP(&o.clusterFile, "file", "f", "", "cluster file whose limits apply; default: the default limits")
}

// limits returns the resolver limits of the cluster file, or the defaults.
func (o *Offline) limits() (resolver.Limits, error) {
	if o.clusterFile == "" {
		limits := resolver.DefaultLimits()
		limits.ExtraFuelPerByte = resolvers.ResolverLimits(config.DefaultLimits()).ExtraFuelPerByte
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
	return resolvers.ResolverLimits(cluster.Limits), nil
}

// With calls withResolver with the configuration and limits that the flags select.
func (o *Offline) With(ctx context.Context, stderr io.Writer, file string, use func(m resolverfile.Loaded) error) error {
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
	return WithResolver(ctx, stderr, file, configuration, limits, use)
}

// WithResolver loads a resolver, prints its warnings and calls use.
func WithResolver(ctx context.Context, stderr io.Writer, file string, configuration []byte, limits resolver.Limits, use func(m resolverfile.Loaded) error) error {
	logger := slog.New(slog.NewTextHandler(stderr, nil))
	return resolverfile.With(ctx, logger, file, configuration, limits, func(m resolverfile.Loaded) error {
		cli.Warn(stderr, resolvers.ModuleWarnings(m.Module))
		return use(m)
	})
}
