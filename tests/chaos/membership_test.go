package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// members returns the nodes to which clients send requests. It is safe for concurrent use.
func (c *cluster) members() []*server {
	return slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return s.outside.Load() })
}

// hosts returns the HTTP addresses of the members.
func (c *cluster) hosts() (all []string) {
	for _, s := range c.members() {
		all = append(all, s.HTTP)
	}
	return all
}

func (c *cluster) randomMember(r *rand.Rand) *server {
	members := c.members()
	return members[r.IntN(len(members))]
}

// changeMembers starts a spare node and runs "dynamo cluster join" or "dynamo cluster replace". It
// does not wait for the transfers, so that the following faults interrupt them.
func (c *cluster) changeMembers(ctx context.Context, f fault) error {
	spare := c.server(f.nodes[len(f.nodes)-1])
	c.WriteFile()
	if err := spare.Start(); err != nil {
		return err
	}
	if err := spare.WaitLive(ctx); err != nil {
		return err
	}
	args := slices.Concat([]string{"cluster", f.kind}, f.nodes, []string{"-f", c.File, "--yes", "--ca=" + c.caFile, "--endpoint", c.servers[0].URL()})
	// The command is refused while the nodes have not yet noticed the end of an earlier fault.
	err := testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error {
		if _, _, err := c.command(ctx, args...); err != nil && c.checkListed(ctx, c.servers[0], spare) != nil {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	// A node can be cut off only from the members that it knows.
	for _, s := range c.servers {
		if err := testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error { return c.checkListed(ctx, s, spare) }); err != nil {
			return err
		}
	}
	spare.outside.Store(false)
	return nil
}

// statuses returns the status of each member as a node sees it.
func (s *server) statuses(ctx context.Context) (map[string]string, error) {
	var body struct{ Members []struct{ ID, Status string } }
	err := s.client.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("cluster")}, &body)
	statuses := map[string]string{}
	for _, m := range body.Members {
		statuses[m.ID] = m.Status
	}
	return statuses, err
}

func (c *cluster) checkListed(ctx context.Context, via, member *server) error {
	statuses, err := via.statuses(ctx)
	if err == nil && statuses[member.ID] == "" {
		return fmt.Errorf("%s does not list %s", via.ID, member.ID)
	}
	return err
}

// checkChangeDone returns an error while a membership change is in progress. It takes removed nodes
// out of members.
func (c *cluster) checkChangeDone(ctx context.Context) error {
	for _, s := range c.members() {
		statuses, err := s.statuses(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", s.ID, err)
		}
		for _, m := range c.members() {
			status := statuses[m.ID]
			if status == "removed" {
				m.outside.Store(true)
			}
			if status != "up" {
				return fmt.Errorf("%s has the status %q on %s", m.ID, status, s.ID)
			}
		}
	}
	return nil
}
