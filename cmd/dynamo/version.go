package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"dynamo/node/sim/host"
	"dynamo/plugins/js"
)

func newVersion() *cobra.Command {
	var format output
	c := &cobra.Command{
		Use: "version", Short: "Show version, commit, Go version and optional parts", Long: "  dynamo version", Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error { return printVersion(c, format) },
	}
	format.register(c)
	return c
}

func printVersion(c *cobra.Command, format output) error {
	rev := commit
	if info, ok := debug.ReadBuildInfo(); ok && rev == "" {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				rev = s.Value
			}
		}
	}
	if rev == "" {
		rev = "unknown"
	}
	_, engineErr := js.Engine()
	javascript, simulator := partStatus(engineErr == nil), partStatus(host.Embedded())
	platform := runtime.GOOS + "/" + runtime.GOARCH
	if format == outputJSON {
		return printJSON(c, map[string]string{
			"version": version, "commit": rev, "go": runtime.Version(), "platform": platform,
			"javascript": javascript, "simulator": simulator,
		})
	}
	_, err := fmt.Fprintf(c.OutOrStdout(), "dynamo %s\ncommit %s\n%s %s\njavascript %s\nsimulator %s\n",
		version, rev, runtime.Version(), platform, javascript, simulator)
	return err
}

// partStatus describes an optional part of the binary.
func partStatus(included bool) string {
	if included {
		return "included"
	}
	return "missing"
}
