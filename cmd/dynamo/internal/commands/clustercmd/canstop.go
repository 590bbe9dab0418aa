package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/canstop"
	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/node/base/jobs"
)

func newCanStop() *cobra.Command {
	var r cli.Remote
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
		Args: cli.UsageArgs(cobra.ExactArgs(1)),
		PreRunE: func(*cobra.Command, []string) error {
			if retryFor < 0 {
				return cli.UsageError{Err: fmt.Errorf("--retry-for must be 0 or more, not %v", retryFor)}
			}
			return nil
		},
		RunE: r.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			node := args[0]
			retrying, cancel := context.WithTimeout(c.Context(), retryFor)
			defer cancel()
			verdict, err := canstop.Ask(c.Context(), cl, node, wipe, c.ErrOrStderr())
			for !verdict.Safe && canstop.MayChange(err) && jobs.Pause(retrying, canstop.RetryPause) {
				verdict, err = canstop.Ask(c.Context(), cl, node, wipe, c.ErrOrStderr())
			}
			if err != nil {
				return err
			}
			if r.Output == cli.OutputJSON {
				if err := cli.PrintJSON(c, verdict); err != nil {
					return err
				}
			} else if verdict.Safe {
				fmt.Fprintln(c.OutOrStdout(), "it is safe to", canstop.Action(node, wipe))
			}
			return canstop.VerdictError(verdict, node, wipe)
		}),
	}
	r.Register(c)
	c.Flags().BoolVar(&wipe, "wipe", false, "also require that the other members have all data of the node")
	cli.DurationVar(c.Flags(), &retryFor, "retry-for", 0, "repeat failed checks for this long")
	return c
}
