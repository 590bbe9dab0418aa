package main

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/node/certs"
	"dynamo/node/config"
	"dynamo/node/problem"
)

// defaultAddress is the first node of the built-in cluster.
const (
	defaultAddress  = "127.0.0.1:7101"
	defaultEndpoint = "http://" + defaultAddress
)

func newRoot() *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "dynamo",
		Short: "An always-writable key-value store that merges conflicts with your WebAssembly",
		Long: `dynamo is an always-writable key-value store after Amazon's Dynamo (SOSP 2007).
Any node takes any request; conflicts are merged on the server by a WebAssembly
module that you upload per keyspace.

  dynamo up                             three nodes on this machine
  curl -X PUT localhost:7101/v1/kv/default/hello -d world
  curl localhost:7103/v1/kv/default/hello`,
		SilenceUsage: true, SilenceErrors: true,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			if showVersion {
				return printVersion(c, outputRaw)
			}
			return c.Help()
		},
	}
	root.Flags().BoolVar(&showVersion, "version", false, `the same as "dynamo version"`)
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetHelpCommand(newHelp())
	root.SetUsageFunc(withoutBoolValues(root.UsageFunc()))
	root.SetFlagErrorFunc(flagError)
	root.AddCommand(
		newServe(), newUp(), newConfig(), newKV(), newWatch(), newKeyspace(), newResolver(), newCluster(), newExplain(), newBench(), newSim(), newHealth(), newVersion(),
		newCerts(), newToken(), newCompletion(), newManual(), newCompile(), newHook(),
		newImport(), newExport(), newBackup(), newRestore(),
	)
	addAliases(root)
	groupCommands(root)
	completeArguments(root)
	return root
}

// newHelp replaces cobra's help command, which succeeds for unknown commands.
func newHelp() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND...]", Short: "Explain a command", Long: "  dynamo help kv put", ValidArgsFunction: completeArgument,
		RunE: func(c *cobra.Command, args []string) error {
			target, rest, err := c.Root().Find(args)
			if err != nil {
				return usageError{err}
			}
			if len(rest) > 0 {
				return unknownCommand(target, rest[0])
			}
			target.InitDefaultHelpFlag()
			return target.Help()
		},
	}
}

// group returns a command that only has subcommands.
func group(use, short string, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommand(c, args[0])
			}
			return c.Help()
		},
	}
	c.AddCommand(subs...)
	return c
}

// output is the value of the -o flag.
type output string

const (
	outputRaw  output = "raw"
	outputJSON output = "json"
)

// String implements pflag.Value.
func (o *output) String() string { return string(*o) }

// Set implements pflag.Value.
func (o *output) Set(s string) error {
	if v := output(s); v == outputRaw || v == outputJSON {
		*o = v
		return nil
	}
	return errors.New("must be raw or json")
}

// Type implements pflag.Value.
func (o *output) Type() string { return "raw|json" }

func (o *output) register(c *cobra.Command) {
	*o = outputRaw
	c.Flags().VarP(o, "output", "o", "output format")
}

// remote holds the flags shared by all commands that connect to a cluster.
type remote struct {
	endpoints []string
	token     string
	tokenFile string
	ca        string
	output    output
}

func (r *remote) register(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&r.endpoints, "endpoint", nil, "URL or HOST:PORT of a node; repeat it, or use commas, to fail over to others (default $DYNAMO_ENDPOINT, else "+defaultEndpoint+")")
	f.StringVar(&r.token, "token", "", "bearer token (default $DYNAMO_TOKEN)")
	f.StringVar(&r.tokenFile, "token-file", "", "file whose first line is the bearer token (default $DYNAMO_TOKEN_FILE)")
	f.StringVar(&r.ca, "ca", "", "PEM file with the CAs to trust; makes https the default scheme (default $DYNAMO_CA, else those of the system)")
	r.output.register(c)
}

func (r *remote) client() (*client.Client, error) { return r.clientWith(client.Options{}) }

// runFunc is the type of cobra.Command.RunE.
type runFunc = func(c *cobra.Command, args []string) error

// withClient returns the RunE of a command that needs a client. Such a command checks its flags in
// PreRunE, so that it reports a usage error before a missing token file or CA.
func (r *remote) withClient(run func(c *cobra.Command, cl *client.Client, args []string) error) runFunc {
	return func(c *cobra.Command, args []string) error {
		cl, err := r.client()
		if err != nil {
			return err
		}
		return run(c, cl, args)
	}
}

// clientWith returns a client with the options o and the connection flags.
func (r *remote) clientWith(o client.Options) (*client.Client, error) {
	token, err := r.bearer()
	if err != nil {
		return nil, err
	}
	o.Endpoints, o.Token = r.targets(), token
	if path := r.caFile(); path != "" {
		o.TLS, err = certs.ClientConfig(path)
		if err != nil {
			return nil, fmt.Errorf("CA file: %w", err)
		}
	}
	return client.New(o)
}

func (r *remote) caFile() string { return cmp.Or(r.ca, os.Getenv("DYNAMO_CA")) }

// withTLSHint adds the next step to common TLS errors.
func withTLSHint(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w; pass the cluster's ca.pem with --ca or DYNAMO_CA", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w; the node does not use TLS, so use http://", err)
	}
	return err
}

// targets returns the endpoints from the flags, the environment or the default, in that order.
func (r *remote) targets() []string {
	given := cmp.Or(os.Getenv("DYNAMO_ENDPOINT"), defaultAddress)
	if len(r.endpoints) > 0 {
		given = strings.Join(r.endpoints, ",")
	}
	endpoints := strings.Split(given, ",")
	for i, endpoint := range endpoints {
		endpoints[i] = r.withScheme(strings.TrimSpace(endpoint))
	}
	return endpoints
}

// withScheme turns HOST:PORT into a URL, with https if there is a CA file. It returns anything else unchanged.
func (r *remote) withScheme(endpoint string) string {
	host, port, err := net.SplitHostPort(strings.TrimSuffix(endpoint, "/"))
	if err != nil || strings.Contains(endpoint, "//") {
		return endpoint
	}
	scheme := "http://"
	if r.caFile() != "" {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port)
}

// bearer returns the token from the flags or else from the environment.
func (r *remote) bearer() (string, error) {
	token, file := r.token, r.tokenFile
	switch {
	case token != "" && file != "":
		return "", usageError{errors.New("--token and --token-file cannot be combined")}
	case token == "" && file == "":
		token, file = os.Getenv("DYNAMO_TOKEN"), os.Getenv("DYNAMO_TOKEN_FILE")
	}
	if token != "" || file == "" {
		return token, nil
	}
	token, err := config.ReadToken(file)
	if err != nil {
		return "", fmt.Errorf("token file: %w", err)
	}
	return token, nil
}

// printJSON writes v as one indented document.
func printJSON(c *cobra.Command, v any) error {
	e := json.NewEncoder(c.OutOrStdout())
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// passJSON prints a response body unchanged, so that unknown fields are kept. An empty body becomes
// an empty object.
func passJSON(c *cobra.Command, body []byte) error {
	body = bytes.TrimSpace(body)
	if len(body) == 0 {
		body = []byte("{}")
	}
	_, err := fmt.Fprintf(c.OutOrStdout(), "%s\n", body)
	return err
}

// call sends a request and decodes the response into v. With -o json it then prints the response;
// otherwise it calls show.
func (r *remote) call(c *cobra.Command, req client.Request, v any, show func()) error {
	cl, err := r.client()
	if err != nil {
		return err
	}
	resp, err := cl.DoWhenCompiled(c.Context(), req, func() {
		fmt.Fprintln(c.ErrOrStderr(), "waiting for the nodes to compile the module")
	})
	if err != nil {
		return err
	}
	if v != nil {
		if err := json.Unmarshal(resp.Body, v); err != nil {
			return fmt.Errorf("decode response: %w", err)
		}
	}
	if r.output == outputJSON {
		return passJSON(c, resp.Body)
	}
	if show != nil {
		show()
	}
	return nil
}

// hasCode reports whether err is a node's response with the given error code.
func hasCode(err error, code problem.Code) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == string(code)
}

// short abbreviates a module hash.
func short(sha string) string { return sha[:min(len(sha), 12)] }

var errNotFound = errors.New("not found")
