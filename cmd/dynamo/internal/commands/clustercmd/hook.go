package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/canstop"
	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/cmd/dynamo/internal/moving"
	"dynamo/node/base/jobs"
)

// This file has the commands that the hooks of the Helm chart run. A hook has the image and settings of
// the revision that is to be installed, but talks to the one that is running.

// hookTimeout limits each request by which a hook finds out whether the cluster is reachable.
const hookTimeout = 20 * time.Second

// NewHook returns the command "dynamo internal-hook".
func NewHook() *cobra.Command {
	c := cli.Group("internal-hook", "Run a hook of the Helm chart", newCheckHook(), newShrinkHook(net.DefaultResolver.LookupSRV))
	c.Hidden = true
	return c
}

// hookFlags are the flags that all hooks share.
type hookFlags struct {
	membershipFlags
	httpsCA string
}

func (h *hookFlags) register(c *cobra.Command) {
	h.Remote.Register(c)
	c.Flags().StringVar(&h.httpsCA, "https-ca", "", "if the endpoints do not answer, try them with https and this CA file")
}

// connect returns a client of the running cluster, and its members. If the nodes require TLS and the
// endpoints do not name it, it switches h to https. It never switches the other way, which would
// expose the token.
func (h *hookFlags) connect(ctx context.Context) (*client.Client, map[string]string, error) {
	cl, statuses, err := memberStatuses(ctx, &h.Remote)
	if err == nil || h.httpsCA == "" {
		return cl, statuses, err
	}
	secure := h.Remote
	secure.CA, secure.Endpoints = h.httpsCA, nil
	for _, endpoint := range h.Targets() {
		secure.Endpoints = append(secure.Endpoints, strings.Replace(endpoint, "http://", "https://", 1))
	}
	cl, statuses, secureErr := memberStatuses(ctx, &secure)
	if secureErr != nil {
		return nil, nil, fmt.Errorf("%w; with https: %v", err, secureErr)
	}
	h.Remote = secure
	return cl, statuses, nil
}

// memberStatuses returns a client, and the statuses of the members.
func memberStatuses(ctx context.Context, r *cli.Remote) (*client.Client, map[string]string, error) {
	cl, err := r.Client()
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	statuses, err := moving.Statuses(ctx, cl)
	return cl, statuses, err
}

func newCheckHook() *cobra.Command {
	var h hookFlags
	var quorums bool
	var retryFor time.Duration
	c := &cobra.Command{
		Use: "check", Short: "Check that the members can restart one by one", Args: cli.UsageArgs(cobra.NoArgs),
		Long: "  dynamo internal-hook check --retry-for 1m",
		RunE: func(c *cobra.Command, _ []string) error {
			retrying, cancel := context.WithTimeout(c.Context(), retryFor)
			defer cancel()
			err := h.checkRestarts(c, quorums)
			for err != nil && jobs.Pause(retrying, canstop.RetryPause) {
				err = h.checkRestarts(c, quorums)
			}
			if err != nil {
				return fmt.Errorf("%w\nto upgrade anyway, as for a repair, set jobs.check.members=false", err)
			}
			fmt.Fprintln(c.OutOrStdout(), "the members can restart one by one")
			return nil
		},
	}
	h.register(c)
	c.Flags().BoolVar(&quorums, "quorums", true, "if false, require only that all members are healthy")
	cli.DurationVar(c.Flags(), &retryFor, "retry-for", 0, "repeat failed checks for this long")
	return c
}

// checkRestarts returns an error unless the cluster can do without any one of its members.
func (h *hookFlags) checkRestarts(c *cobra.Command, quorums bool) error {
	cl, statuses, err := h.connect(c.Context())
	if err != nil {
		return err
	}
	if !quorums {
		return canstop.CheckAllHealthy(c.Context(), cl)
	}
	return canstop.CheckEach(c.Context(), cl, statuses, c.ErrOrStderr())
}

// srvLookup is [net.Resolver.LookupSRV].
type srvLookup func(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)

func newShrinkHook(lookup srvLookup) *cobra.Command {
	h := hookFlags{membershipFlags: membershipFlags{yes: true, wait: true}}
	var keep []string
	var pods string
	c := &cobra.Command{
		Use: "shrink --keep NODE,...", Short: "Decommission the members whose pods are about to stop", Args: cli.UsageArgs(cobra.NoArgs),
		Long: "  dynamo internal-hook shrink --keep dynamo-0,dynamo-1,dynamo-2",
		RunE: func(c *cobra.Command, _ []string) error {
			if len(keep) == 0 {
				return cli.UsageError{Err: errors.New("shrink needs --keep with the nodes that stay")}
			}
			// The cluster is asked first, because DNS omits a member whose pod is not scheduled.
			_, _, err := h.connect(c.Context())
			if err == nil {
				return h.shrink(c, keep)
			}
			if pods == "" {
				return err
			}
			if podsErr := checkNoSurplusPod(c.Context(), lookup, pods, keep); podsErr != nil {
				return errors.Join(err, podsErr)
			}
			fmt.Fprintf(c.OutOrStdout(), "the cluster does not answer (%v), but no pod has to leave\n", err)
			return nil
		},
	}
	h.register(c)
	c.Flags().StringSliceVar(&keep, "keep", nil, "nodes that stay, separated by commas")
	c.Flags().StringVar(&pods, "pods", "", "if the cluster does not answer, succeed if the SRV records of this name list only nodes that stay")
	return c
}

// checkNoSurplusPod returns an error if the SRV records of name list a pod that is not in keep.
func checkNoSurplusPod(ctx context.Context, lookup srvLookup, name string, keep []string) error {
	_, records, err := lookup(ctx, "", "", name)
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return nil // no pod has an address
	}
	if err != nil {
		return fmt.Errorf("failed to list the pods: %w", err)
	}
	for _, record := range records {
		pod, _, _ := strings.Cut(record.Target, ".")
		if !slices.Contains(keep, pod) {
			return fmt.Errorf("pod %s would stop without a decommission", pod)
		}
	}
	return nil
}
