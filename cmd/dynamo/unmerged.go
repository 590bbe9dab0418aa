package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dynamo/client"
	"dynamo/node/schema"
)

// These bound the search of "cluster status", which has to merge each conflict that it looks at.
const (
	unmergedTimeout   = 3 * time.Second
	unmergedLimit     = 100
	unmergedKeyspaces = 4 // at a time
)

// printUnmerged warns of keys that a resolver fails to merge. It searches for them as the web console does, because
// the counters of the nodes miss those that nobody reads at the moment.
func (r *remote) printUnmerged(c *cobra.Command) {
	cl, err := r.client()
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.Context(), unmergedTimeout)
	defer cancel()
	keyspaces, err := cl.Keyspaces(ctx)
	if err != nil {
		return // the rest of the status matters most while a node is not ready
	}
	keyspaces = slices.DeleteFunc(keyspaces, func(k schema.KeyspaceInfo) bool { return k.Conflict != "resolver" })
	lines := make([]string, len(keyspaces))
	var searches errgroup.Group
	searches.SetLimit(unmergedKeyspaces)
	for i, k := range keyspaces {
		searches.Go(func() error {
			lines[i] = describeUnmerged(ctx, cl, k.Name)
			return nil
		})
	}
	_ = searches.Wait() // a failure has its line
	for _, line := range lines {
		if line != "" {
			fmt.Fprintln(c.OutOrStdout(), "\n"+line)
		}
	}
}

// describeUnmerged returns a line about the unmerged keys of a keyspace, or "" if it has none.
func describeUnmerged(ctx context.Context, cl *client.Client, keyspace string) string {
	command := "dynamo resolver conflicts " + keyspace + " --unmerged"
	query := url.Values{"unmerged": {"true"}, "limit": {strconv.Itoa(unmergedLimit)}, "timeout": {unmergedTimeout.String()}}
	var page conflictPage
	if err := cl.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("conflicts", keyspace), Query: query}, &page); err != nil {
		return fmt.Sprintf("The search for unmerged keys in keyspace %s did not finish; run %q.", keyspace, command)
	}
	// These are intended, end by themselves, or have their own warning.
	harmless := []string{"keep", "no_resolver", "pending", "canceled", "history_unreachable", "quarantined"}
	n := 0
	for _, e := range page.Conflicts {
		isFailedRead := e.Count < 2
		if !isFailedRead && !slices.Contains(harmless, e.Why) {
			n++
		}
	}
	if n == 0 {
		return ""
	}
	count := strconv.Itoa(n)
	if page.Next != nil {
		count = "at least " + count
	}
	return fmt.Sprintf("warning: keyspace %s has unmerged keys (%s), whose readers get siblings with status 300: see %q; "+
		`upload the resolver again or a corrected one, or write the right values with "dynamo kv put --replace"`, keyspace, count, command)
}
