package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/scaffold"
)

func newResolverNew() *cobra.Command {
	projects := scaffold.Projects()
	var languages []string
	for _, p := range projects {
		languages = append(languages, p.Language)
	}
	return &cobra.Command{
		Use:   "new " + strings.Join(languages, "|") + " DIR",
		Short: "Create a resolver project with samples and a test",
		Long: `Writes a working resolver into DIR, which must be new or empty. The project includes the guest
library of its language, so it builds without a network, except that ts installs its tools with npm.
"make" builds it, and "make test" checks it.

  dynamo resolver new rules poll
  dynamo resolver new go poll`,
		Args: usageArgs(cobra.ExactArgs(2)),
		RunE: func(c *cobra.Command, args []string) error {
			i := slices.Index(languages, strings.ToLower(args[0]))
			if i < 0 {
				return usageError{fmt.Errorf("unsupported language %q; use one of %s", args[0], strings.Join(languages, ", "))}
			}
			p, dir, out := projects[i], args[1], c.OutOrStdout()
			if dir == "" {
				return usageError{errors.New("DIR must not be empty; use . for the current directory")}
			}
			if err := p.Write(dir); err != nil {
				return err
			}
			fmt.Fprintf(out, "created %s; the resolver is in %s. Try it in that directory:\n\n", dir, p.Source)
			if len(p.Build) > 0 {
				fmt.Fprintln(out, "  make")
			}
			fmt.Fprintf(out, "  dynamo resolver run %s samples/a.json samples/b.json --ancestor samples/ancestor.json\n", p.Resolver)
			return nil
		},
	}
}
