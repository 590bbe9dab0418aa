package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// survey holds the result of asking all members about a member that a command may remove.
type survey struct {
	// lost is the probed member if no member reaches it, and "" otherwise.
	lost string
	// replies has an entry for each member that serves requests.
	replies map[string]*wire.SurveyReply
}

// survey asks all members to probe the member id. The failure detector is not enough for this: it
// lags by seconds, and it covers only this node's links.
func (m *Mover) survey(v *cluster.View, id string) survey {
	if _, known := v.Member(id); !known {
		return survey{}
	}
	s := survey{lost: id, replies: make(map[string]*wire.SurveyReply)}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, member := range v.Members {
		wg.Go(func() {
			r, err := m.surveyOne(member.ID, id)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				s.replies[member.ID] = r
			}
			answeredItself := member.ID == id && peer.Answered(err)
			reachedByOther := err == nil && r.Reached
			if answeredItself || reachedByOther {
				s.lost = ""
			}
		})
	}
	wg.Wait()
	return s
}

func (m *Mover) surveyOne(id, probe string) (*wire.SurveyReply, error) {
	r, err := peer.Call[*wire.SurveyReply](m.ctx, m.client(), id, &wire.Survey{Probe: probe})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", id, err)
	}
	return r, nil
}

// quorumWarnings warns if a decision removes the lost member while others are down. Its rings cannot be retired
// without them, so a partition can lack a majority although only one member is down.
func (s survey) quorumWarnings(after *cluster.View) []string {
	if _, stays := after.Member(s.lost); stays || !after.Placed(s.lost) {
		return nil
	}
	down := slices.DeleteFunc(cluster.IDs(after.Holders()), func(id string) bool { return s.replies[id] != nil })
	if len(down) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s cannot be reached: until you start, remove or replace it, %s still counts in quorums, and listings and conditional writes can fail",
		strings.Join(down, ", "), s.lost)}
}

// CanReach reports whether the member id responds. It waits for half of the call timeout, so that
// the result reaches a surveying node in time.
func (m *Mover) CanReach(ctx context.Context, id string) bool {
	v := m.opts.State.View()
	if _, known := v.Member(id); !known {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.opts.CallTimeout/2)
	defer cancel()
	_, err := m.opts.Transport.Call(ctx, id, &wire.MoveState{Rings: v.Rings()})
	return peer.Answered(err)
}

// checkRejoined returns an error while a node that reuses an ID is down or recovering. Such a node
// may inherit the partitions of its ID without a new ring, so no transfer has checked it.
func (m *Mover) checkRejoined(v *cluster.View) error {
	for _, member := range v.Holders() {
		if member.Status != cluster.Joining || member.Life == 0 {
			continue
		}
		r, err := m.surveyOne(member.ID, "")
		if err != nil {
			return err
		}
		if r.Recovering || len(r.Unfetched) > 0 {
			return fmt.Errorf("node %s is restoring its replicas", member.ID)
		}
	}
	return nil
}
