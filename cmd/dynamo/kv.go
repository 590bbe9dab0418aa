package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"dynamo/client"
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

// deadline adds a client-side timeout, in case a node accepts the connection but never responds.
func (f *callFlags) deadline(c *cobra.Command) (context.Context, context.CancelFunc, error) {
	limit := maxRequestTime
	if c.Flags().Changed("timeout") {
		if limit = f.Timeout; limit <= 0 {
			return nil, nil, usageError{fmt.Errorf("--timeout must be positive, not %v", limit)}
		}
	}
	ctx, cancel := context.WithTimeout(c.Context(), limit+networkGrace)
	return ctx, cancel, nil
}

func (f *callFlags) register(c *cobra.Command, write bool) {
	if write {
		c.Flags().StringVar(&f.W, "w", "", "replicas that must have the write on disk: a number, one, quorum, all or local")
		c.Flags().StringVar(&f.Context, "context", "", "causal context this write supersedes, from a read")
		c.Flags().StringVar(&f.IdempotencyKey, "idempotency-key", "", "writes with the same key and context take effect once; with --context, also retry the write")
	}
	c.Flags().StringVar(&f.R, "r", "", "replicas that must answer: a number, one, quorum, all or local")
	c.Flags().DurationVar(&f.Timeout, "timeout", 0, "deadline at the node, like 500ms (default: the cluster's, 2s)")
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

func newPut() *cobra.Command {
	var r remote
	var f callFlags
	c := &cobra.Command{
		Use:   "put KEYSPACE KEY VALUE",
		Short: "Write a value; - is standard input, @file a file",
		Long:  "Prints the new causal context.\n\n  dynamo kv put default hello world\n  dynamo kv put carts alice @cart.json --content-type application/json --context TOKEN",
		Args:  usageArgs(cobra.ExactArgs(3)),
		RunE: func(c *cobra.Command, args []string) error {
			cl, err := r.client()
			if err != nil {
				return err
			}
			value, err := readValue(c.InOrStdin(), args[2])
			if err != nil {
				return err
			}
			ctx, cancel, err := f.deadline(c)
			if err != nil {
				return err
			}
			defer cancel()
			result, err := cl.PutWithResult(ctx, args[0], args[1], value, f.CallOptions)
			if err != nil {
				return err
			}
			return printResult(c, r.output, result)
		},
	}
	r.register(c)
	f.register(c, true)
	f.registerAttributes(c)
	c.Flags().StringVar(&f.ContentType, "content-type", "", "content type to store with the value")
	return c
}

// printResult prints the context of a write.
func printResult(c *cobra.Command, o output, r client.Result) error {
	warnInexact(c, r.Inexact)
	if o == outputJSON {
		return printJSON(c, struct {
			Context string    `json:"context"`
			Inexact string    `json:"inexact,omitempty"`
			Expires time.Time `json:"expires,omitzero"`
		}{r.Context, r.Inexact, r.Expires})
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), r.Context)
	return err
}

func warnInexact(c *cobra.Command, reason string) {
	if reason == "" {
		return
	}
	advice := ""
	if reason == "no-context" {
		advice = "; write with the --context of a read"
	}
	fmt.Fprintf(c.ErrOrStderr(), "dynamo: warning: inexact merge (%s): changes may be overridden%s\n", reason, advice)
}

// showValue prints the result of a read.
func showValue(c *cobra.Command, o output, v client.Value) error {
	warnInexact(c, v.Inexact)
	if v.Deferred > 0 {
		fmt.Fprintf(c.ErrOrStderr(), "dynamo: warning: %d deferred sibling(s) are left out until unreachable nodes return\n", v.Deferred)
	}
	switch {
	case o == outputJSON:
		return printValue(c, v)
	case !v.Found:
		return errNotFound
	case len(v.Siblings) > 0:
		return printSiblings(c, v)
	}
	_, err := c.OutOrStdout().Write(v.Bytes)
	return err
}

func newGet() *cobra.Command {
	var r remote
	var f callFlags
	var at pastTime
	c := &cobra.Command{
		Use:   "get KEYSPACE KEY",
		Short: "Read a value",
		Long: `Prints the value unchanged. A missing key is an error ("not found", exit code 1).

Unmerged siblings are printed in turn, each followed by a newline. Their headers and the
context that replaces them go to stderr. The exit code is 1, so that a script does not
mistake them for one value. With -o json, siblings are a normal result with exit code 0.

  dynamo kv get default hello
  dynamo kv get carts alice -o json
  dynamo kv get carts alice --at -15m`,
		Args: usageArgs(cobra.ExactArgs(2)),
		RunE: func(c *cobra.Command, args []string) error {
			cl, err := r.client()
			if err != nil {
				return err
			}
			ctx, cancel, err := f.deadline(c)
			if err != nil {
				return err
			}
			defer cancel()
			var v client.Value
			if at.IsZero() {
				v, err = cl.Get(ctx, args[0], args[1], f.CallOptions)
			} else if f.Raw {
				err = usageError{errors.New("--at cannot be combined with --raw-siblings")}
			} else {
				v, err = cl.GetAt(ctx, args[0], args[1], at.Time, f.CallOptions)
			}
			if err != nil {
				return err
			}
			return showValue(c, r.output, v)
		},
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
	return fmt.Errorf("the key holds %d siblings (%s); a put with --context replaces them", len(v.Siblings), unmergedReason(v))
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
	type value struct {
		Found           bool             `json:"found"`
		Value           []byte           `json:"value_base64,omitempty"`
		ContentType     string           `json:"content_type,omitempty"`
		Context         string           `json:"context,omitempty"`
		ETag            string           `json:"etag,omitempty"`
		Count           int              `json:"siblings_count"`
		Merged          string           `json:"merged,omitempty"`
		ResolverError   string           `json:"resolver_error,omitempty"`
		ResolverMessage string           `json:"resolver_message,omitempty"`
		Siblings        []client.Sibling `json:"siblings,omitempty"`
		Inexact         string           `json:"inexact,omitempty"`
		Deferred        int              `json:"deferred,omitempty"`
		Expires         time.Time        `json:"expires,omitzero"`
		Meta            client.Metadata  `json:"meta,omitempty"`
	}
	if err := printJSON(c, value{v.Found, v.Bytes, v.ContentType, v.Context, v.ETag, v.Count, v.Merged, v.ResolverError, v.ResolverMessage, v.Siblings, v.Inexact, v.Deferred, v.Expires, v.Meta}); err != nil {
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
		Long:  "  dynamo kv delete default hello\n  dynamo kv delete carts alice --context TOKEN",
		Args:  usageArgs(cobra.ExactArgs(2)),
		RunE: func(c *cobra.Command, args []string) error {
			cl, err := r.client()
			if err != nil {
				return err
			}
			ctx, cancel, err := f.deadline(c)
			if err != nil {
				return err
			}
			defer cancel()
			result, err := cl.DeleteWithResult(ctx, args[0], args[1], f.CallOptions)
			if err != nil {
				return err
			}
			return printResult(c, r.output, result)
		},
	}
	r.register(c)
	f.register(c, true)
	return c
}

func newList() *cobra.Command {
	var r remote
	var prefix, after string
	var limit int
	c := &cobra.Command{
		Use:   "list KEYSPACE",
		Short: "List keys in byte order",
		Long: `Prints one key per line, unescaped. With -o json: {"keys":[{"key":...}],"next":...}.
A key that is not UTF-8 appears as "key_base64". If "next" is set, pass it as --after
to get the next page.

  dynamo kv list carts --prefix a --limit 20`,
		Args: usageArgs(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 1 {
				return usageError{fmt.Errorf("--limit must be positive, not %d", limit)}
			}
			cl, err := r.client()
			if err != nil {
				return err
			}
			out := keyPage{Keys: []listedKey{}}
			for left := limit; left > 0; {
				p, err := cl.List(c.Context(), args[0], prefix, after, min(left, maxPageKeys))
				if err != nil {
					return err
				}
				if err := out.add(c, r.output, p); err != nil {
					return err
				}
				left -= len(p.Keys)
				if after = p.Next; after == "" {
					break
				}
			}
			if r.output == outputJSON {
				return printJSON(c, out)
			}
			return nil
		},
	}
	r.register(c)
	c.Flags().StringVar(&prefix, "prefix", "", "only keys with this prefix")
	c.Flags().StringVar(&after, "after", "", "only keys after this one")
	c.Flags().IntVar(&limit, "limit", 100, "maximum number of keys to print")
	return c
}

// maxPageKeys is the maximum number of keys in a list response.
const maxPageKeys = 1000

// keyPage is the JSON of a listing.
type keyPage struct {
	Keys []listedKey `json:"keys"`
	Next string      `json:"next,omitempty"`
}

// listedKey is one key in the JSON output of "kv list". It uses base64 for a key that is not UTF-8,
// which a JSON string cannot hold.
type listedKey struct {
	Key    string `json:"key,omitempty"`
	Base64 []byte `json:"key_base64,omitempty"`
}

// add prints a page immediately, or collects it for JSON output.
func (k *keyPage) add(c *cobra.Command, o output, p client.Page) error {
	k.Next = p.Next
	for _, key := range p.Keys {
		switch {
		case o != outputJSON:
			if _, err := fmt.Fprintln(c.OutOrStdout(), key); err != nil {
				return err
			}
		case utf8.ValidString(key):
			k.Keys = append(k.Keys, listedKey{Key: key})
		default:
			k.Keys = append(k.Keys, listedKey{Base64: []byte(key)})
		}
	}
	return nil
}
