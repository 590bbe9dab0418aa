package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"dynamo/node/config"
	"dynamo/node/versions"
	"dynamo/plugins"
	"dynamo/plugins/js"
	"dynamo/resolver"
)

// offline is what `resolver check` and `resolver run` know of the module and of the nodes that will run it.
type offline struct {
	configFile  string
	clusterFile string
}

func (o *offline) register(c *cobra.Command) {
	c.Flags().StringVar(&o.configFile, "config", "", "file that goes to the module's dynamo_configure_v1, as with upload")
	c.Flags().StringVarP(&o.clusterFile, "file", "f", "", "cluster file whose limits apply; default: the default limits")
}

// readModule reads a module file, or takes builtin:NAME from this binary.
func readModule(file string) ([]byte, error) {
	name, builtin := strings.CutPrefix(file, config.BuiltinPrefix)
	if !builtin {
		return os.ReadFile(file)
	}
	b, ok := plugins.Module(name)
	if !ok {
		return nil, fmt.Errorf("there is no builtin resolver %q: there are %s", name, strings.Join(plugins.Names(), ", "))
	}
	return b, nil
}

// translated reads a resolver in any language, and returns its module and configuration.
func translated(file string, configuration []byte) (module, _ []byte, err error) {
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

// languageOf returns the media type of a resolver by the name of its file. A text of which the name tells nothing is refused.
func languageOf(file string, text []byte) (string, error) {
	media := versions.MediaOf(file)
	if media == "" && len(text) > 0 && !bytes.HasPrefix(text, []byte("\x00asm")) && utf8.Valid(text) {
		return "", fmt.Errorf("%s is not a WebAssembly module; the names of scripts end in .js, those of merge rules in .yaml or .json", file)
	}
	return media, nil
}

// scriptName is what messages about a script call it, since nodes do not know its file.
const scriptName = "merge.js"

// about puts the name of the file in its place.
func about(file string, err error) error {
	if err == nil || versions.MediaOf(file) != versions.MediaJavaScript {
		return err
	}
	return renamed{err, filepath.Base(file)}
}

type renamed struct {
	error
	file string
}

func (r renamed) Error() string {
	return strings.ReplaceAll(r.error.Error(), scriptName+":", r.file+":")
}

func (r renamed) Unwrap() error { return r.error }

// limits are those of a node that is started from the cluster file.
func (o *offline) limits() (resolver.Limits, error) {
	if o.clusterFile == "" {
		return resolver.DefaultLimits(), nil
	}
	cluster, err := config.Load(o.clusterFile, func(name string) (string, bool) {
		if v, ok := os.LookupEnv(name); ok {
			return v, true
		}
		// Secrets are not at hand where modules are written, and have no say in the limits.
		return "not-set-" + name + strings.Repeat("-", 32), true
	})
	if err != nil {
		return resolver.Limits{}, err
	}
	return versions.ResolverLimits(cluster.Limits), nil
}

// offlineModule is a compiled module with all that came with it.
type offlineModule struct {
	*resolver.Module
	code   []byte
	config []byte
	limits resolver.Limits
}

// with compiles a module with its configuration, and warns of what is probably not meant.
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
	code, configuration, err := translated(file, configuration)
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
	return errors.Join(about(file, err), rt.Close(ctx))
}

// warn prints warnings about a module.
func warn(stderr io.Writer, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(stderr, "warning:", w)
	}
}
