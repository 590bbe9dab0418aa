package clustercmd

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/cmd/dynamo/internal/moving"
	"dynamo/node/schema"
)

func newShrink() *cobra.Command {
	var ch membershipFlags
	var keep []string
	c := &cobra.Command{
		Use: "shrink --keep NODE,...", Short: "Decommission all members except the given ones",
		Long: `Runs "leave" for every member that --keep does not name, and does nothing if there is none.
It changes nothing if a name is unknown, or too few members would remain for a keyspace.

  dynamo cluster shrink --keep n1,n2,n3 --wait`,
		Args: cli.UsageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			if len(keep) == 0 {
				return cli.UsageError{Err: errors.New("shrink needs --keep with the nodes that stay")}
			}
			return ch.shrink(c, keep)
		},
	}
	ch.register(c)
	c.Flags().StringSliceVar(&keep, "keep", nil, "nodes that stay, separated by commas")
	return c
}

func (ch *membershipFlags) shrink(c *cobra.Command, keep []string) error {
	cl, err := ch.Client()
	if err != nil {
		return err
	}
	statuses, err := moving.Statuses(c.Context(), cl)
	if err != nil {
		return err
	}
	surplus, staying := splitMembers(statuses, keep)
	if len(surplus) > 0 {
		for _, id := range keep { // a misspelled name would make the intended member leave
			if _, known := statuses[strings.TrimSpace(id)]; !known {
				return fmt.Errorf("--keep names %q, which is not a member", id)
			}
		}
		var ring schema.RingInfo
		if err := cl.JSON(c.Context(), client.Request{Method: http.MethodGet, Path: client.Path("cluster", "ring")}, &ring); err != nil {
			return err
		}
		if staying < ring.N {
			return fmt.Errorf(`a keyspace has %d replicas of each key, but --keep names only %d members: keep more, or lower n with "dynamo keyspace update"`, ring.N, staying)
		}
	}
	if ch.Output == cli.OutputJSON {
		err = cli.PrintJSON(c, map[string][]string{"leaving": surplus})
	} else if len(surplus) == 0 {
		fmt.Fprintln(c.OutOrStdout(), "no member has to leave")
	} else {
		fmt.Fprintln(c.OutOrStdout(), "members to decommission:", strings.Join(surplus, ", "))
	}
	if err != nil || len(surplus) == 0 {
		return err
	}
	if !ch.yes {
		if err := cli.Confirm(c); err != nil {
			return err
		}
	}
	want := make(map[string]string)
	for _, id := range surplus {
		req := client.Request{Method: http.MethodPost, Path: client.Path("cluster", "leave"), Body: fmt.Appendf(nil, `{"id":%q}`, id)}
		if _, err := cl.Do(c.Context(), req); err != nil {
			return fmt.Errorf("leave %s: %w", id, err)
		}
		want[id] = "removed"
	}
	if !ch.wait {
		return nil
	}
	return ch.await(c, cl, want)
}

// splitMembers returns the members that are not in keep, and the number of those that stay.
func splitMembers(statuses map[string]string, keep []string) (surplus []string, staying int) {
	surplus = []string{}
	for id, status := range statuses {
		switch kept := slices.ContainsFunc(keep, func(k string) bool { return strings.TrimSpace(k) == id }); {
		case status == "removed":
		case !kept:
			surplus = append(surplus, id)
		case status != "leaving":
			staying++
		}
	}
	slices.Sort(surplus)
	return surplus, staying
}
