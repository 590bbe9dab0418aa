package main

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
	"dynamo/node/schema"
	"dynamo/plugins"
)

func newCompletion() *cobra.Command {
	shells := []string{"bash", "zsh", "fish"}
	return &cobra.Command{
		Use:   "completion bash|zsh|fish",
		Short: "Print the completion script of a shell",
		Long: `Completes commands, flags and files, and, if a cluster runs at --endpoint or $DYNAMO_ENDPOINT,
keyspaces, keys and members. Packages and "make install" bring the scripts along.

  source <(dynamo completion bash)
  dynamo completion zsh > "${fpath[1]}/_dynamo"
  dynamo completion fish > ~/.config/fish/completions/dynamo.fish`,
		Args: usageArgs(cobra.ExactArgs(1)), ValidArgs: shells,
		RunE: func(c *cobra.Command, args []string) error {
			scripts := map[string]func(io.Writer) error{
				"bash": func(w io.Writer) error { return c.Root().GenBashCompletionV2(w, true) },
				"zsh":  c.Root().GenZshCompletion,
				"fish": func(w io.Writer) error { return c.Root().GenFishCompletion(w, true) },
			}
			script, ok := scripts[args[0]]
			if !ok {
				return usageError{fmt.Errorf("no completion for %q: %s", args[0], strings.Join(shells, ", "))}
			}
			return script(c.OutOrStdout())
		},
	}
}

const (
	// completionTimeout bounds a question to the cluster: somebody sits at the keyboard.
	completionTimeout = time.Second
	// completedKeys is how many keys are offered.
	completedKeys = 100
)

// completeArguments lets the shell complete the arguments of a command and of all below it. What an argument is stands in
// the usage line already, as in "put KEYSPACE KEY VALUE", so a new command needs nothing.
func completeArguments(c *cobra.Command) {
	for _, sub := range c.Commands() {
		completeArguments(sub)
	}
	if c.ValidArgsFunction == nil && len(c.ValidArgs) == 0 {
		c.ValidArgsFunction = completeArgument
	}
	for flag, values := range map[string][]string{
		"output":     {string(outputRaw), string(outputJSON)},
		"log-level":  {"debug", "info", "warn", "error"},
		"log-format": {"text", "json"},
		"conflict":   {"siblings", "lww", "resolver"},
		"durability": {"sync", "buffered"},
		"check":      {schema.CheckStrict, "samples", "warn", "off"},
		"builtin":    plugins.Names(),
	} {
		if c.Flags().Lookup(flag) != nil {
			// It fails for a flag that is not there, or is completed already.
			_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
		}
	}
	for _, flag := range []string{"data", "samples"} {
		if c.Flags().Lookup(flag) != nil {
			_ = c.MarkFlagDirname(flag) // as above
		}
	}
}

// positional are the words of a usage line that stand for arguments, without those that belong to a flag.
func positional(use string) []string {
	var out []string
	flag := false
	for _, word := range strings.Fields(use)[1:] {
		word = strings.Trim(word, "[]")
		switch {
		case strings.HasPrefix(word, "-"):
			flag = true
		case flag:
			flag = false
		default:
			out = append(out, word)
		}
	}
	return out
}

// completeArgument offers what can follow args and begins as it was begun.
func completeArgument(c *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	all, directive := arguments(c, args, begun)
	return slices.DeleteFunc(all, func(s string) bool { return !strings.HasPrefix(s, begun) }), directive
}

func arguments(c *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
	const done = cobra.ShellCompDirectiveNoFileComp
	words := positional(c.Use)
	word := ""
	if len(args) < len(words) {
		word = words[len(args)]
	} else if len(words) > 0 && strings.HasSuffix(words[len(words)-1], "...") {
		word = words[len(words)-1]
	}
	switch {
	case word == "KEYSPACE":
		return ask(c, keyspaceNames), done
	case word == "KEY":
		return ask(c, func(ctx context.Context, cl *client.Client) ([]string, error) {
			page, err := cl.List(ctx, args[0], begun, "", completedKeys)
			return page.Keys, err
		}), done
	case word == "NODE", word == "OLD":
		return ask(c, memberNames), done
	case word == "DIR":
		return nil, cobra.ShellCompDirectiveFilterDirs
	case word == "SIBLING...":
		return nil, cobra.ShellCompDirectiveDefault
	case strings.HasPrefix(word, "FILE"):
		if !strings.Contains(word, "builtin:") {
			return nil, cobra.ShellCompDirectiveDefault
		}
		var names []string
		for _, name := range plugins.Names() {
			names = append(names, "builtin:"+name)
		}
		return names, cobra.ShellCompDirectiveDefault
	case word == "COMMAND...":
		return subcommands(c.Root(), args), done
	}
	return nil, done
}

func subcommands(root *cobra.Command, path []string) []string {
	about, rest, err := root.Find(path)
	if err != nil || len(rest) > 0 {
		return nil
	}
	var names []string
	for _, sub := range about.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name()+"\t"+sub.Short)
		}
	}
	return names
}

// ask gets names from the cluster that the flags of c lead to. Without an answer there is nothing to offer.
func ask(c *cobra.Command, names func(context.Context, *client.Client) ([]string, error)) []string {
	var r remote
	r.endpoints, _ = c.Flags().GetStringArray("endpoint") // nothing, where the command has no such flag
	r.token, _ = c.Flags().GetString("token")             // the same
	r.ca, _ = c.Flags().GetString("ca")
	cl, err := r.client()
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
	var body struct {
		Keyspaces []schema.KeyspaceInfo `json:"keyspaces"`
	}
	err := cl.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("keyspaces")}, &body)
	var names []string
	for _, ks := range body.Keyspaces {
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
