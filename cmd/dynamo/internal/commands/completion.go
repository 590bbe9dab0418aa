package commands

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/node/schema"
	"dynamo/plugins/wasm"
)

func newCompletion() *cobra.Command {
	shells := []string{"bash", "zsh", "fish"}
	return &cobra.Command{
		Use:   "completion bash|zsh|fish",
		Short: "Print the completion script of a shell",
		Long: `Completes commands, flags and files, and, if a cluster runs at --endpoint or $DYNAMO_ENDPOINT,
keyspaces, keys and members. The packages and "make install" install these scripts.
The script for bash needs the package bash-completion.

  source <(dynamo completion bash)
  dynamo completion zsh > "${fpath[1]}/_dynamo"
  dynamo completion fish > ~/.config/fish/completions/dynamo.fish`,
		Args: cli.UsageArgs(cobra.ExactArgs(1)), ValidArgs: shells,
		RunE: func(c *cobra.Command, args []string) error {
			scripts := map[string]func(io.Writer) error{
				"bash": func(w io.Writer) error { return c.Root().GenBashCompletionV2(w, true) },
				"zsh":  c.Root().GenZshCompletion,
				"fish": func(w io.Writer) error { return c.Root().GenFishCompletion(w, true) },
			}
			script, ok := scripts[args[0]]
			if !ok {
				return cli.UsageError{Err: fmt.Errorf("unsupported shell %q; use one of %s", args[0], strings.Join(shells, ", "))}
			}
			return script(c.OutOrStdout())
		},
	}
}

const (
	// completionTimeout is short because the user is waiting at the prompt.
	completionTimeout = time.Second
	// maxCompletedKeys limits the number of keys offered.
	maxCompletedKeys = 100
)

// completeArguments registers shell completion for c and its subcommands. Argument types come from
// the usage line, such as "put KEYSPACE KEY VALUE", so new commands need no extra code.
func completeArguments(c *cobra.Command) {
	for _, sub := range c.Commands() {
		completeArguments(sub)
	}
	if c.ValidArgsFunction == nil && len(c.ValidArgs) == 0 {
		c.ValidArgsFunction = completeArgument
	}
	for flag, values := range map[string][]string{
		"output":     {string(cli.OutputRaw), string(cli.OutputJSON)},
		"log-level":  {"debug", "info", "warn", "error"},
		"log-format": {"text", "json"},
		"conflict":   {"siblings", "lww", "resolver"},
		"durability": {"sync", "buffered"},
		"check":      {schema.CheckStrict, "samples", "same", "warn", "off"},
		"builtin":    wasm.Names(),
	} {
		if c.Flags().Lookup(flag) != nil {
			// This fails only if the flag is missing or already has a completion.
			_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
		}
	}
	for _, flag := range []string{"data", "samples"} {
		if c.Flags().Lookup(flag) != nil {
			_ = c.MarkFlagDirname(flag) // as above
		}
	}
}

// completeArgument returns the values that can follow args and start with prefix.
func completeArgument(c *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
	all, directive := argumentCandidates(c, args, prefix)
	return slices.DeleteFunc(all, func(s string) bool { return !strings.HasPrefix(s, prefix) }), directive
}

func argumentCandidates(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	const noFiles = cobra.ShellCompDirectiveNoFileComp
	words := cli.Positional(c.Use)
	word := ""
	if len(args) < len(words) {
		word = words[len(args)]
	} else if len(words) > 0 && strings.HasSuffix(words[len(words)-1], "...") {
		word = words[len(words)-1]
	}
	switch {
	case word == "KEYSPACE":
		return fetchNames(c, keyspaceNames), noFiles
	case word == "KEY":
		return fetchNames(c, func(ctx context.Context, cl *client.Client) ([]string, error) {
			page, err := cl.List(ctx, args[0], prefix, "", maxCompletedKeys)
			return page.Keys, err
		}), noFiles
	case word == "NODE", word == "OLD":
		return fetchNames(c, memberNames), noFiles
	case word == "DIR":
		return nil, cobra.ShellCompDirectiveFilterDirs
	case strings.HasPrefix(word, "SIBLING"):
		return nil, cobra.ShellCompDirectiveDefault
	case strings.HasPrefix(word, "FILE"):
		if !strings.Contains(word, "builtin:") {
			return nil, cobra.ShellCompDirectiveDefault
		}
		var names []string
		for _, name := range wasm.Names() {
			names = append(names, "builtin:"+name)
		}
		return names, cobra.ShellCompDirectiveDefault
	case strings.Contains(word, "|"):
		return strings.Split(word, "|"), noFiles
	case word == "COMMAND...":
		return subcommands(c.Root(), args), noFiles
	}
	return nil, noFiles
}

func subcommands(root *cobra.Command, path []string) []string {
	target, rest, err := root.Find(path)
	if err != nil || len(rest) > 0 {
		return nil
	}
	var names []string
	for _, sub := range target.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name()+"\t"+sub.Short)
		}
	}
	return names
}

// fetchNames queries the cluster selected by the flags of c. It returns nil on any error.
func fetchNames(c *cobra.Command, names func(context.Context, *client.Client) ([]string, error)) []string {
	var r cli.Remote
	r.Endpoints, _ = c.Flags().GetStringArray("endpoint") // empty if the command lacks the flag
	r.Token, _ = c.Flags().GetString("token")
	r.TokenFile, _ = c.Flags().GetString("token-file")
	r.CA, _ = c.Flags().GetString("ca")
	cl, err := r.Client()
	if err != nil {
		return nil
	}
	parent := c.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, completionTimeout)
	defer cancel()
	out, err := names(ctx, cl)
	if err != nil {
		return nil
	}
	return out
}

func keyspaceNames(ctx context.Context, cl *client.Client) ([]string, error) {
	keyspaces, err := cl.Keyspaces(ctx)
	var names []string
	for _, ks := range keyspaces {
		names = append(names, ks.Name)
	}
	return names, err
}

func memberNames(ctx context.Context, cl *client.Client) ([]string, error) {
	var info schema.ClusterInfo
	err := cl.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("cluster")}, &info)
	var names []string
	for _, m := range info.Members {
		names = append(names, m.ID)
	}
	return names, err
}
