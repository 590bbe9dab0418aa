package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
)

// maxCandidates is the number of recent uploads that each node records per keyspace.
const maxCandidates = 8

// Candidate is a resolver that was uploaded and not activated.
type Candidate struct {
	SHA256 hash `json:"sha256"`
	Size   int  `json:"size"`
	// Time is the upload time in Unix milliseconds, by the clock of the receiving node.
	Time uint64 `json:"time_ms"`
	// Check is the result of the law check. This package does not interpret it.
	Check json.RawMessage `json:"check"`
}

// candidatesBody lists the uploads that one node received. Each node writes its own record so that
// concurrent uploads do not overwrite each other.
type candidatesBody struct {
	Keyspace   string      `json:"keyspace"`
	Generation uint64      `json:"generation"`
	Node       string      `json:"node"`
	Candidates []Candidate `json:"candidates"`
}

func candidatesKey(keyspace, node string) string {
	return kindCandidates + "/" + keyspace + "/" + node
}

// Nominate records a candidate resolver and sets its Time. Errors wrap ErrUnknown if the keyspace
// does not exist.
func (s *State) Nominate(ctx context.Context, keyspace string, n Candidate) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		n.Time = uint64(max(0, s.opts.Now().UnixMilli()))
		return s.nominate(c, keyspace, n)
	})
	if err != nil {
		return fmt.Errorf("record candidate: %w", err)
	}
	return nil
}

// Recheck replaces a candidate's law check result. It ignores modules that are not candidates.
func (s *State) Recheck(ctx context.Context, keyspace string, sha256 [32]byte, check json.RawMessage) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		for _, n := range c.old.Candidates(keyspace) {
			if n.SHA256 == sha256 {
				n.Time++ // supersede the existing entry, which may be in another node's record
				n.Check = check
				return s.nominate(c, keyspace, n)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("record law check: %w", err)
	}
	return nil
}

// nominate prepends n to this node's list of candidates.
func (s *State) nominate(c *change, keyspace string, n Candidate) error {
	k, ok := c.old.Keyspace(keyspace)
	if !ok {
		return fmt.Errorf("keyspace %.64q: %w", keyspace, ErrUnknown)
	}
	list := candidatesBody{Keyspace: keyspace, Generation: k.Generation, Node: s.opts.Self, Candidates: []Candidate{n}}
	for _, was := range c.old.nominations[keyspace] {
		if was.Node != s.opts.Self {
			continue
		}
		for _, old := range was.Candidates {
			if old.SHA256 != n.SHA256 && len(list.Candidates) < maxCandidates {
				list.Candidates = append(list.Candidates, old)
			}
		}
	}
	return c.put(candidatesKey(keyspace, s.opts.Self), list)
}

// Candidates returns the modules that have not been activated since their upload, newest first.
func (v *View) Candidates(name string) []Candidate {
	var all []Candidate
	for _, n := range v.nominations[name] {
		all = append(all, n.Candidates...)
	}
	slices.SortFunc(all, func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(b.Time, a.Time), bytes.Compare(a.SHA256[:], b.SHA256[:]))
	})
	activated := make(map[hash]uint64)
	for _, b := range v.bindings[name] {
		activated[b.SHA256] = max(activated[b.SHA256], b.Time)
	}
	var out []Candidate
	for _, c := range all {
		isActive := v.active[name].SHA256 == c.SHA256
		isOld := slices.ContainsFunc(out, func(o Candidate) bool { return o.SHA256 == c.SHA256 })
		activatedAt, wasActive := activated[c.SHA256]
		uploadedSince := !wasActive || activatedAt < c.Time
		if !isActive && !isOld && uploadedSince {
			out = append(out, c)
		}
	}
	return out
}
