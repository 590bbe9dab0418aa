package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/node/config"
	"dynamo/node/versions"
	"dynamo/plugins"
	"dynamo/plugins/js"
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

// readModule reads a module file, or takes builtin:NAME from this binary.
func readModule(file string) ([]byte, error) {
	name, builtin := strings.CutPrefix(file, config.BuiltinPrefix)
	if !builtin {
		return readResolverFile(file)
	}
	b, ok := plugins.Module(name)
	if !ok {
		return nil, fmt.Errorf("there is no builtin resolver %q: choose one of %s", name, strings.Join(plugins.Names(), ", "))
	}
	return b, nil
}

// readResolver reads a resolver in any language, and returns its module and configuration.
func readResolver(file string, configuration []byte) (module, _ []byte, err error) {
	text, err := readModule(file)
	if err != nil {
		return nil, nil, err
	}
	media, err := languageOf(file, text)
	if err != nil {
		return nil, nil, err
	}
	return versions.Engines{Builtins: plugins.Module, JavaScript: js.Engine}.Translate(media, file, text, configuration)
}

// scriptName is the file name that nodes put in script errors, because they do not know the real
// one.
const scriptName = "merge.js"

// withScriptName replaces the placeholder in err with the script's file name.
func withScriptName(file string, err error) error {
	if err == nil || versions.MediaOf(file) != versions.MediaJavaScript {
		return err
	}
	return scriptError{err, filepath.Base(file)}
}

type scriptError struct {
	error
	file string
}

func (r scriptError) Error() string {
	return strings.ReplaceAll(r.error.Error(), scriptName+":", r.file+":")
}

func (r scriptError) Unwrap() error { return r.error }

// limits returns the resolver limits of the cluster file, or the defaults.
func (o *offline) limits() (resolver.Limits, error) {
	if o.clusterFile == "" {
		return resolver.DefaultLimits(), nil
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

// offlineModule is a compiled module with its code, configuration and limits.
type offlineModule struct {
	*resolver.Module
	code   []byte
	config []byte
	limits resolver.Limits
}

// with calls withResolver with the configuration and limits that the flags select.
func (o *offline) with(ctx context.Context, stderr io.Writer, file string, use func(m offlineModule) error) error {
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

// withResolver loads a resolver in any language as a node would, calls use, and closes it.
func withResolver(ctx context.Context, stderr io.Writer, file string, configuration []byte, limits resolver.Limits, use func(m offlineModule) error) error {
	code, configuration, err := readResolver(file, configuration)
	if err != nil {
		return err
	}
	rt, err := resolver.New(resolver.Options{Limits: limits, Logger: slog.New(slog.NewTextHandler(stderr, nil)), Now: time.Now})
	if err != nil {
		return err
	}
	m, err := rt.Load(ctx, code, configuration)
	if err == nil {
		warn(stderr, m.Info().Warnings)
		err = use(offlineModule{m, code, configuration, limits})
	}
	return errors.Join(withScriptName(file, err), rt.Close(ctx))
}

// warn prints warnings about a module.
func warn(stderr io.Writer, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(stderr, "warning:", w)
	}
}
