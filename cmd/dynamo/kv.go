package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/marks"
)

func newKV() *cobra.Command {
	return group("kv", "Read and write keys", newPut(), newGet(), newKVUpdate(), newDelete(), newList(), newKVHistory(), newKVRevert(), newKVPurge())
}

// callFlags holds the per-request flags.
type callFlags struct{ client.CallOptions }

const (
	// maxRequestTime is the longest time that a node spends on a request.
	maxRequestTime = 30 * time.Second
	// networkGrace is added to timeouts for the round trip.
	networkGrace = 5 * time.Second
)

// keyRequest holds the client and the arguments of a command with the usage KEYSPACE KEY [BODY].
type keyRequest struct {
	client        *client.Client
	keyspace, key string
	// body is the value or the operation, already read from its file or from standard input.
	body []byte
}

// withKeyRequest returns the RunE of a command that reads or writes one key. The context of send has a
// deadline, in case a node accepts the connection but never responds.
func (f *callFlags) withKeyRequest(r *remote, send func(ctx context.Context, c *cobra.Command, req keyRequest) error) runFunc {
	return r.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
		req := keyRequest{client: cl, keyspace: args[0], key: args[1]}
		if len(args) > 2 {
			// Standard input may be slow, so it is read before the deadline starts.
			body, err := readValue(c.InOrStdin(), args[2])
			if err != nil {
				return err
			}
			req.body = body
		}
		limit := maxRequestTime
		if c.Flags().Changed("timeout") {
			if f.Timeout <= 0 {
				return usageError{fmt.Errorf("--timeout must be positive, not %v", f.Timeout)}
			}
			limit = f.Timeout
		}
		ctx, cancel := context.WithTimeout(c.Context(), limit+networkGrace)
		defer cancel()
		return send(ctx, c, req)
	})
}

func (f *callFlags) register(c *cobra.Command, write bool) {
	if write {
		c.Flags().StringVar(&f.W, "w", "", "replicas that must have the write on disk: a number, one, quorum, all or local")
		c.Flags().StringVar(&f.Context, "context", "", "causal context from a read; the write supersedes the versions that it covers")
		c.Flags().StringVar(&f.IdempotencyKey, "idempotency-key", "", "writes with the same key and context take effect once")
		c.Flags().Func("first-attempt", "`TIME` at which a repeated write was first sent; it is refused if it could count twice", f.setFirstAttempt)
		c.Flags().Func("if-match", "write only if the key has this `ETAG` from -o json, or with * any value", f.setIfMatch)
		c.Flags().Func("if-none-match", "with `*`, write only if the key has no value", f.setIfNoneMatch)
	}
	c.Flags().StringVar(&f.R, "r", "", "replicas that must answer: a number, one, quorum, all or local")
	registerSloppy(c, &f.Strict)
	durationVar(c.Flags(), &f.Timeout, "timeout", 0, "time limit of the request on the node, such as 500ms (default: the cluster's request_timeout)")
}

// registerSloppy adds --sloppy, which sets strict to the opposite of its value.
func registerSloppy(c *cobra.Command, strict *bool) {
	c.Flags().BoolFunc("sloppy", "with --sloppy=false, only primaries count toward the quorums", func(text string) error {
		sloppy, err := strconv.ParseBool(text)
		if err != nil {
			return errors.New("must be true or false")
		}
		*strict = !sloppy
		return nil
	})
}

func (f *callFlags) setFirstAttempt(text string) (err error) {
	f.FirstAttempt, err = time.Parse(time.RFC3339, text)
	if err != nil {
		return errors.New("must be a time with its zone, such as 2026-01-30T17:00:00Z")
	}
	return nil
}

// setIfMatch accepts an ETag also without its quotes, which a shell removes.
func (f *callFlags) setIfMatch(text string) error {
	etag := strings.Trim(strings.TrimPrefix(strings.TrimSpace(text), "W/"), `"`)
	switch etag {
	case "": // an unset variable must not make the write unconditional
		return errors.New("the ETag is empty; to require that the key has no value, use --if-none-match '*'")
	case "*":
		f.IfMatch = etag
	default:
		f.IfMatch = `"` + etag + `"`
	}
	return nil
}

func (f *callFlags) setIfNoneMatch(text string) error {
	if text != "*" {
		return errors.New("must be '*', in quotes so that the shell does not expand it")
	}
	f.IfNoneMatch = true
	return nil
}

// readValue takes a value from the argument, a file (@NAME) or standard input (-).
func readValue(in io.Reader, arg string) ([]byte, error) {
	if arg == "-" {
		return io.ReadAll(in)
	}
	if name, ok := strings.CutPrefix(arg, "@"); ok {
		return os.ReadFile(name)
	}
	return []byte(arg), nil
}

// printResult prints the context of a write.
func printResult(c *cobra.Command, o output, r client.Result) error {
	printWarnings(c, marks.OfWrite(r))
	if r.ETag == client.ETagNoValue {
		r.ETag = "" // the output of a delete has no etag
	}
	if o == outputJSON {
		return printJSON(c, struct {
			Context  string    `json:"context"`
			ETag     string    `json:"etag,omitempty"`
			Inexact  string    `json:"inexact,omitempty"`
			Deferred int       `json:"deferred,omitempty"`
			Expires  time.Time `json:"expires,omitzero"`
		}{r.Context, r.ETag, r.Inexact, r.Deferred, r.Expires})
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), r.Context)
	return err
}

func printWarnings(c *cobra.Command, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(c.ErrOrStderr(), "dynamo: warning: %s\n", warning)
	}
}

// warnOfMarkedKey explains the marks of one of the many keys that a command prints.
func warnOfMarkedKey(c *cobra.Command, key string, v client.Value) {
	for _, warning := range marks.OfValue(v) {
		fmt.Fprintf(c.ErrOrStderr(), "dynamo: warning: key %.100q: %s\n", key, warning)
	}
}

// warnOfMarkedListing prints a warning if a listing or a snapshot has a mark.
func warnOfMarkedListing(c *cobra.Command, inexact string) {
	if inexact != "" {
		printWarnings(c, []string{marks.OfListing(inexact)})
	}
}

// showValue prints the result of a read.
func showValue(c *cobra.Command, o output, v client.Value) error {
	printWarnings(c, marks.OfValue(v))
	switch {
	case o == outputJSON:
		return printValue(c, v)
	case !v.Found:
		return errNotFound
	case len(v.Siblings) > 0:
		return printSiblings(c, v)
	}
	return writeText(c.OutOrStdout(), v.Bytes)
}

func newGet() *cobra.Command {
	var r remote
	var f callFlags
	var at pastTime
	c := &cobra.Command{
		Use:   "get KEYSPACE KEY",
		Short: "Read a value",
		Long: `Prints the value unchanged, and on a terminal ends its last line. A missing key is an error
("not found", exit code 1). With -o json, "value" has JSON or text, "value_base64" the exact
bytes, and "etag" the argument for --if-match.

Unmerged siblings are printed in turn, each followed by a newline. Their headers and the
context that replaces them go to stderr. The exit code is 1, so that a script does not
mistake them for one value. With -o json, siblings are a normal result with exit code 0.

  dynamo kv get default hello
  dynamo kv get carts alice -o json
  dynamo kv get carts alice --at -15m`,
		Args: usageArgs(cobra.ExactArgs(2)),
		RunE: f.withKeyRequest(&r, func(ctx context.Context, c *cobra.Command, req keyRequest) error {
			var v client.Value
			var err error
			if at.IsZero() {
				v, err = req.client.Get(ctx, req.keyspace, req.key, f.CallOptions)
			} else if f.Raw {
				err = usageError{errors.New("--at cannot be combined with --raw-siblings")}
			} else {
				v, err = req.client.GetAt(ctx, req.keyspace, req.key, at.Time, f.CallOptions)
			}
			if err != nil {
				return err
			}
			return showValue(c, r.output, v)
		}),
	}
	r.register(c)
	f.register(c, false)
	c.Flags().BoolVar(&f.Raw, "raw-siblings", false, "show siblings even where a resolver is active")
	c.Flags().Var(&at, "at", "read the value of this time, such as 2027-01-31T18:00:00Z or -15m")
	return c
}

// printSiblings prints all siblings. It always returns an error, because there is no single value.
func printSiblings(c *cobra.Command, v client.Value) error {
	for i, s := range v.Siblings {
		what := fmt.Sprintf("%d bytes %s", len(s.Value), s.ContentType)
		if s.Deleted {
			what = "deleted"
		} else if !s.Expires.IsZero() {
			what += ", expires " + s.Expires.Format(time.RFC3339)
		}
		fmt.Fprintf(c.ErrOrStderr(), "--- sibling %d of %d, %s, %s\n", i+1, len(v.Siblings), s.Time.Format(time.RFC3339), what)
		if s.Deleted {
			continue
		}
		if _, err := fmt.Fprintf(c.OutOrStdout(), "%s\n", s.Value); err != nil {
			return err
		}
	}
	if v.Context == "" { // an earlier state
		return fmt.Errorf("the key held %d siblings (%s)", len(v.Siblings), unmergedReason(v))
	}
	fmt.Fprintf(c.ErrOrStderr(), "--- context %s\n", v.Context)
	return fmt.Errorf("the key holds %d siblings (%s); a put with --replace or --context replaces them", len(v.Siblings), unmergedReason(v))
}

func unmergedReason(v client.Value) string {
	if v.ResolverError == "" {
		return "no resolver was applied"
	}
	reason := "the resolver failed: " + v.ResolverError
	if v.ResolverMessage != "" {
		reason += ": " + v.ResolverMessage
	}
	return reason
}

func printValue(c *cobra.Command, v client.Value) error {
	if err := printJSON(c, newValueJSON(v)); err != nil {
		return err
	}
	if !v.Found {
		return errNotFound
	}
	return nil
}

func newDelete() *cobra.Command {
	var r remote
	var f callFlags
	c := &cobra.Command{
		Use:   "delete KEYSPACE KEY",
		Short: "Delete a key, or only the versions that --context covers",
		Long:  "  dynamo kv delete default hello\n  dynamo kv delete carts alice --context TOKEN\n  dynamo kv delete default lock --if-match ETAG",
		Args:  usageArgs(cobra.ExactArgs(2)),
		RunE: f.withKeyRequest(&r, func(ctx context.Context, c *cobra.Command, req keyRequest) error {
			// This is no error, because a script may pass on the context of a 404, which can be empty before 0.6.
			if c.Flags().Changed("context") && f.Context == "" {
				fmt.Fprintln(c.ErrOrStderr(), "dynamo: warning: --context is empty, so all versions of the key are deleted")
			}
			result, err := req.client.DeleteWithResult(ctx, req.keyspace, req.key, f.CallOptions)
			if err != nil {
				return err
			}
			return printResult(c, r.output, result)
		}),
	}
	r.register(c)
	f.register(c, true)
	return c
}
