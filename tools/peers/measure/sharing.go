package measure

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file lets the callers of a load share client objects, as the goroutines of a program do. etcd and NATS then
// send many requests through one connection. dynamo and Redis still need a connection for each request in progress.

// share is the number of client objects that all callers of one store use.
type share struct {
	Store   string `json:"store"`
	Clients int    `json:"clients"`
}

// parseShares reads STORE=COUNT,STORE=COUNT. A store may be named with several counts.
func parseShares(list string, callers int) (shares []share, err error) {
	if list == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(list, ",") {
		store, count, _ := strings.Cut(strings.TrimSpace(part), "=")
		if _, err := choose("store", store, storeNames()); err != nil {
			return nil, fmt.Errorf("-shared: %w", err)
		}
		s := share{Store: store}
		if s.Clients, err = strconv.Atoi(count); err != nil || s.Clients < 1 || s.Clients > callers {
			return nil, fmt.Errorf("-shared: %q must be STORE=COUNT, with a count from 1 to %d (-clients)", part, callers)
		}
		if slices.Contains(shares, s) {
			return nil, fmt.Errorf("-shared: %s is named twice", part)
		}
		shares = append(shares, s)
	}
	return shares, nil
}

// countSeparator joins the name of a store and its number of client objects, if it has a row for each of several numbers.
const countSeparator = "/"

// withShares returns the rows with their numbers of client objects. A row is repeated if its store has several.
func withShares(rows []contender, shares []share) (all []contender) {
	for _, row := range rows {
		own := slices.DeleteFunc(slices.Clone(shares), func(s share) bool { return s.Store != row.store })
		if len(own) == 0 {
			all = append(all, row)
		}
		for _, s := range own {
			sharing := row
			sharing.sharedClients = s.Clients
			if len(own) > 1 {
				sharing.name += countSeparator + strconv.Itoa(s.Clients)
			}
			all = append(all, sharing)
		}
	}
	return all
}

// describeShares returns a text such as "dynamo 1, etcd 3".
func describeShares(shares []share) string {
	var parts []string
	for _, s := range shares {
		name, _ := product(s.Store)
		parts = append(parts, fmt.Sprintf("%s %d", name, s.Clients))
	}
	return strings.Join(parts, ", ")
}

// connect creates the session's callers. They use sharedClients client objects in turn, or each its own if that is 0.
func (s *session) connect(ctx context.Context, sharedClients int) (err error) {
	count, firstNode := s.Clients, 0
	if sharedClients > 0 {
		count = sharedClients
		// With few connections, the rate would otherwise depend on which node has won the election.
		if l, hasLeader := s.store.(leaderStore); hasLeader {
			if firstNode, err = l.leader(ctx); err != nil {
				return err
			}
		}
	}
	for i := range count {
		c, err := s.store.dial(ctx, firstNode+i)
		if err != nil {
			return err
		}
		s.conns = append(s.conns, c)
	}
	for i := range s.Clients {
		s.clients = append(s.clients, newClient(i, s.conns[i%count]))
	}
	return nil
}
