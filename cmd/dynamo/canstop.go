package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/node/jobs"
	"dynamo/node/schema"
)

// canStopRetryPause is the pause between the attempts of "cluster can-stop".
const canStopRetryPause = time.Second

// errNoCanStop means that the node that was asked does not have the route.
var errNoCanStop = errors.New(`can-stop needs an endpoint of release 0.5 or later; with older nodes, run "dynamo health --synced" on all members`)

func newCanStop() *cobra.Command {
	var r remote
	var wipe bool
	var retryFor time.Duration
	c := &cobra.Command{
		Use: "can-stop NODE", Short: "Check whether the cluster can do without a node",
		Long: `Exits with 0 if every keyspace keeps its quorums without NODE, on members that are up,
synced and able to write. Otherwise it prints the reasons and exits with 1.

With --wipe, NODE also sends the other members all data that they lack, so that its disk
can be erased. That reads all its data, and needs all members to be up.

  dynamo cluster can-stop n2 --retry-for 5m
  dynamo cluster can-stop n2 --wipe`,
		Args: usageArgs(cobra.ExactArgs(1)),
		PreRunE: func(*cobra.Command, []string) error {
			if retryFor < 0 {
				return usageError{fmt.Errorf("--retry-for must be 0 or more, not %v", retryFor)}
			}
			return nil
		},
		RunE: r.withClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			node := args[0]
			retrying, cancel := context.WithTimeout(c.Context(), retryFor)
			defer cancel()
			verdict, err := askCanStop(c, cl, node, wipe)
			for !verdict.Safe && mayChange(err) && jobs.Pause(retrying, canStopRetryPause) {
				verdict, err = askCanStop(c, cl, node, wipe)
			}
			if err != nil {
				return err
			}
			if r.output == outputJSON {
				if err := printJSON(c, verdict); err != nil {
					return err
				}
			} else if verdict.Safe {
				fmt.Fprintln(c.OutOrStdout(), "it is safe to", stopAction(node, wipe))
			}
			return verdictError(verdict, node, wipe)
		}),
	}
	r.register(c)
	c.Flags().BoolVar(&wipe, "wipe", false, "also require that the other members have all data of the node")
	c.Flags().DurationVar(&retryFor, "retry-for", 0, "repeat failed checks for this long")
	return c
}

// askCanStop gets one verdict. It waits for a wipe check that outlasts a request.
func askCanStop(c *cobra.Command, cl *client.Client, node string, wipe bool) (schema.StopVerdict, error) {
	query := url.Values{"node": {node}, "wipe": {strconv.FormatBool(wipe)}}
	for {
		var verdict schema.StopVerdict
		req := client.Request{Method: http.MethodGet, Path: client.Path("cluster", "can-stop"), Query: query, Sequential: true}
		err := cl.JSON(c.Context(), req, &verdict)
		if e, ok := errors.AsType[*client.Error](err); ok && isUnknownRoute(e) {
			return verdict, errNoCanStop
		}
		if err != nil || verdict.Resume == "" {
			return verdict, err
		}
		fmt.Fprintln(c.ErrOrStderr(), strings.Join(verdict.Reasons, "; "))
		query.Set("resume", verdict.Resume)
		if !jobs.Pause(c.Context(), canStopRetryPause) {
			return verdict, c.Context().Err()
		}
	}
}

// isUnknownRoute tells the 404 of an older release from that for an unknown member.
func isUnknownRoute(e *client.Error) bool {
	return e.Status == http.StatusNotFound && !strings.Contains(e.Detail, "is not a member")
}

// mayChange reports whether another attempt could have another result. err is nil after a verdict.
func mayChange(err error) bool {
	if e, answered := errors.AsType[*client.Error](err); answered {
		return e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests
	}
	return !errors.Is(err, errNoCanStop)
}

func stopAction(node string, wipe bool) string {
	if wipe {
		return "stop " + node + " and erase its disk"
	}
	return "stop " + node
}

// verdictError returns the reasons of a verdict as an error, or nil if it is safe.
func verdictError(verdict schema.StopVerdict, node string, wipe bool) error {
	if verdict.Safe {
		return nil
	}
	return fmt.Errorf("it is not safe to %s:\n  %s", stopAction(node, wipe), strings.Join(verdict.Reasons, "\n  "))
}
