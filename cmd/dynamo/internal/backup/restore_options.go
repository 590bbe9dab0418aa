package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"dynamo/client"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// replication is the part of a keyspace's options that decides which failures a write survives.
type replication struct {
	N          int    `json:"n"`
	R          int    `json:"r"`
	W          int    `json:"w"`
	LocalR     bool   `json:"local_r"`
	LocalW     bool   `json:"local_w"`
	Durability string `json:"durability"`
}

func (r replication) String() string {
	quorum := func(n int, local bool) string {
		if local {
			return "local"
		}
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("n=%d r=%s w=%s durability=%s", r.N, quorum(r.R, r.LocalR), quorum(r.W, r.LocalW), r.Durability)
}

// atLeast returns r, raised where it has a lower N, W or durability than floor. R is raised together
// with N or W, because a smaller R was chosen for the smaller ones.
func (r replication) atLeast(floor replication) replication {
	if floor.Durability == string(config.DurabilitySync) {
		r.Durability = floor.Durability
	}
	w, localW := strongerQuorum(r.W, r.LocalW, floor.W, floor.LocalW)
	if floor.N > r.N || w != r.W || localW != r.LocalW {
		r.N, r.W, r.LocalW = max(r.N, floor.N), w, localW
		r.R, r.LocalR = strongerQuorum(r.R, r.LocalR, floor.R, floor.LocalR)
	}
	return r
}

// strongerQuorum returns the quorum n, raised to floor. The number of a local quorum is a majority of
// N, but it may need fewer replicas than that, down to one.
func strongerQuorum(n int, local bool, floor int, floorLocal bool) (int, bool) {
	if floorLocal {
		return max(n, floor), local || floor > n
	}
	return max(n, floor), local && floor == 1
}

// optionsFor returns the options with which a keyspace is restored: those of the backup, but with no
// weaker replication than the target keyspace has.
func (r *restoreRun) optionsFor(ctx context.Context, k *source) (json.RawMessage, error) {
	var stored, target replication
	err := r.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", r.target(k))}, nil, &target)
	if hasCode(err, problem.KeyspaceUnknown) || (err == nil && r.opts.ExactOptions) {
		return k.Options, nil
	} else if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(k.Options, &stored); err != nil {
		return nil, fmt.Errorf("decode the options: %w", err)
	}
	raised := stored.atLeast(target)
	if raised == stored {
		return k.Options, nil
	}
	r.Meter.Warnf("keyspace %s gets %v instead of the backup's %v, which would weaken it; --exact-options overrides this", r.target(k), raised, stored)

	// Decoding into a map keeps the options that this release does not know.
	var options map[string]json.RawMessage
	patch, err := json.Marshal(raised)
	if err := cmp.Or(err, json.Unmarshal(k.Options, &options), json.Unmarshal(patch, &options)); err != nil {
		return nil, err
	}
	return json.Marshal(options)
}

// begin runs the step RestoreBegin.
func (r *restoreRun) begin(ctx context.Context, k *source) (_ schema.RestoreStatus, err error) {
	definition := k.BackupKeyspace
	if definition.Options, err = r.optionsFor(ctx, k); err != nil {
		return schema.RestoreStatus{}, err
	}
	if definition.History, err = r.installHistory(ctx, k); err != nil {
		return schema.RestoreStatus{}, err
	}
	return r.step(ctx, k, schema.RestoreRequest{Step: schema.RestoreBegin, Keyspace: &definition, Module: k.module})
}
