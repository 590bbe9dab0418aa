package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/node/config"
	"dynamo/node/schema"
)

func newKeyspace() *cobra.Command {
	return group("keyspace", "Administer keyspaces", newKeyspacePut("create"), newKeyspacePut("update"), newKeyspaceApply(), newKeyspaceList(), newKeyspaceShow(), newKeyspaceDelete(), newKeyspaceUndelete())
}

// newKeyspacePut returns the create or update command. They differ in whether the keyspace must
// already exist.
func newKeyspacePut(verb string) *cobra.Command {
	var r remote
	var n, maxBytes int
	var rq, wq quorumFlag
	var conflict, durability, staleWrites string
	var ancestors bool
	var ttl *schema.TTL
	c := &cobra.Command{
		Use:   verb + " KEYSPACE",
		Short: map[string]string{"create": "Create a keyspace", "update": "Change the given options of a keyspace"}[verb],
		Long:  "  dynamo keyspace " + verb + " notes --conflict siblings --w 3",
		Args:  usageArgs(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			change := schema.KeyspaceChange{R: rq.replicas, LocalR: rq.local, W: wq.replicas, LocalW: wq.local, TTL: ttl}
			for name, p := range map[string]struct {
				dst **int
				v   *int
			}{"n": {&change.N, &n}, "max-value-bytes": {&change.MaxValueBytes, &maxBytes}} {
				if c.Flags().Changed(name) {
					*p.dst = p.v
				}
			}
			if conflict != "" {
				change.Conflict = &conflict
			}
			if durability != "" {
				change.Durability = &durability
			}
			if staleWrites != "" {
				change.StaleWrites = &staleWrites
			}
			if c.Flags().Changed("ancestors") {
				change.Ancestors = &ancestors
			}
			if verb == "update" && change == (schema.KeyspaceChange{}) {
				return usageError{errors.New("update needs at least one option, such as --w 3")}
			}
			body, err := json.Marshal(change)
			if err != nil {
				return err
			}
			if err := r.checkExistence(c, args[0], verb == "update"); err != nil {
				return err
			}
			var ks schema.KeyspaceInfo
			req := client.Request{Method: http.MethodPut, Path: client.Path("keyspaces", args[0]), Body: body}
			return r.call(c, req, &ks, func() {
				showKeyspaces(c, ks)
				if ks.Warning != "" {
					fmt.Fprintln(c.ErrOrStderr(), "warning:", ks.Warning)
				}
				if ks.Moving {
					fmt.Fprintln(c.OutOrStdout(), "\ndata is being copied to its new owners; \"dynamo cluster transfers\" shows the progress")
				}
			})
		},
	}
	r.register(c)
	f := c.Flags()
	f.IntVar(&n, "n", 0, "replicas of each key")
	f.Var(&rq, "r", "replicas that must answer a read: a number or local")
	f.Var(&wq, "w", "replicas that must have a write on disk: a number or local")
	f.IntVar(&maxBytes, "max-value-bytes", 0, "largest value, in bytes")
	f.StringVar(&conflict, "conflict", "", "siblings, lww or resolver")
	f.StringVar(&durability, "durability", "", "sync or buffered")
	f.BoolVar(&ancestors, "ancestors", false, "keep the common ancestors of siblings, so that resolvers can detect removals")
	f.StringVar(&staleWrites, "stale-writes", "", "refuse a write that cannot be merged exactly, or keep it as a sibling: refuse or keep")
	registerTTL(c, "expire values that are written without a TTL after this `duration`; 0 means never", func(t schema.TTL) { ttl = &t })
	return c
}

// quorumFlag is a keyspace's --r or --w.
type quorumFlag struct {
	replicas *int
	local    bool
}

func (*quorumFlag) Type() string   { return "quorum" }
func (*quorumFlag) String() string { return "" }

func (q *quorumFlag) Set(s string) error {
	if q.local = s == config.QuorumLocal; q.local {
		return nil
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		return errors.New("must be a number or local")
	}
	q.replicas = &n
	return nil
}

// checkExistence returns an error if want is true and the keyspace does not exist, or if want is
// false and it does.
func (r *remote) checkExistence(c *cobra.Command, name string, want bool) error {
	cl, err := r.client()
	if err != nil {
		return err
	}
	err = cl.JSON(c.Context(), client.Request{Method: http.MethodGet, Path: client.Path("keyspaces", name)}, nil)
	e, problem := errors.AsType[*client.Error](err)
	switch {
	case err == nil && !want:
		return fmt.Errorf("keyspace %s already exists; use update", name)
	case err == nil, problem && e.Code == "keyspace_unknown" && !want:
		return nil
	}
	return err
}

func showKeyspaces(c *cobra.Command, ks ...schema.KeyspaceInfo) {
	w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 3, ' ', 0)
	fmt.Fprint(w, "KEYSPACE\tN\tR\tW\tCONFLICT\tDURABILITY\tMAX VALUE\tRESOLVER")
	hasTTL := slices.ContainsFunc(ks, func(k schema.KeyspaceInfo) bool { return k.TTL > 0 })
	if hasTTL {
		fmt.Fprint(w, "\tTTL")
	}
	fmt.Fprintln(w)
	for _, k := range ks {
		sha := "-"
		if k.Resolver != "" {
			sha = short(k.Resolver)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%d\t%s", k.Name, k.N, config.FormatQuorum(k.R, k.LocalR), config.FormatQuorum(k.W, k.LocalW), k.Conflict, k.Durability, k.MaxValueBytes, sha)
		if k.TTL > 0 {
			fmt.Fprintf(w, "\t%s", k.TTL)
		} else if hasTTL {
			fmt.Fprint(w, "\t-")
		}
		fmt.Fprintln(w)
	}
	_ = w.Flush() // best-effort output
}

func newKeyspaceList() *cobra.Command {
	var r remote
	var trashed bool
	c := &cobra.Command{
		Use: "list", Short: "List keyspaces", Long: "  dynamo keyspace list", Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			if trashed {
				var trash schema.Trash
				return r.call(c, trashRequest(), &trash, func() { showTrash(c.OutOrStdout(), trash) })
			}
			var body struct {
				Keyspaces []schema.KeyspaceInfo `json:"keyspaces"`
			}
			return r.call(c, client.Request{Method: http.MethodGet, Path: client.Path("keyspaces")}, &body, func() { showKeyspaces(c, body.Keyspaces...) })
		},
	}
	r.register(c)
	c.Flags().BoolVar(&trashed, "trash", false, "list the deleted keyspaces that can be restored")
	return c
}

func newKeyspaceShow() *cobra.Command {
	var r remote
	c := &cobra.Command{
		Use: "show KEYSPACE", Short: "Show one keyspace", Long: "  dynamo keyspace show carts", Args: usageArgs(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			var ks schema.KeyspaceInfo
			return r.call(c, client.Request{Method: http.MethodGet, Path: client.Path("keyspaces", args[0])}, &ks, func() { showKeyspaces(c, ks) })
		},
	}
	r.register(c)
	return c
}
