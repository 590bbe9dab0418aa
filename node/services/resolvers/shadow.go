package resolvers

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// parseSHA256 parses a version's hash. name is the parameter name for the error message.
func parseSHA256(name, s string) ([32]byte, error) {
	sha, err := hex.DecodeString(s)
	if err != nil || len(sha) != 32 {
		return [32]byte{}, &problem.Error{Code: problem.BadRequest, Detail: name + " is not a SHA-256 in hex"}
	}
	return [32]byte(sha), nil
}

// Shadow runs an uploaded candidate alongside the active version on every reachable member. Other
// members start it when they receive the metadata. A restart resets a member's report.
func (r *Resolvers) Shadow(ctx context.Context, keyspace, candidate string) (schema.ShadowStart, error) {
	id, err := r.candidate(keyspace, candidate)
	if err != nil {
		return schema.ShadowStart{}, err
	}
	ks, _ := r.settings.Catalog.View().Keyspace(keyspace)
	if err := r.prepareVersion(ctx, ks, id); err != nil {
		return schema.ShadowStart{}, err
	}
	if err := r.settings.Bindings.Shadow(ctx, keyspace, id); err != nil {
		return schema.ShadowStart{}, coordinator.MetadataError(err)
	}
	out := schema.ShadowStart{SHA256: candidate, Nodes: []string{}}
	for _, a := range r.broadcastAction(ctx, &wire.ResolverAct{Act: wire.ActShadow, Keyspace: keyspace, SHA256: id}) {
		if a.Err != nil {
			r.settings.Logger.Warn("failed to start the shadow resolver on a member", "keyspace", keyspace, "member", a.Node, "err", a.Err)
			out.Unheard = append(out.Unheard, a.Node)
			continue
		}
		out.Nodes = append(out.Nodes, a.Node)
	}
	return out, nil
}

func (r *Resolvers) candidate(keyspace, candidate string) ([32]byte, error) {
	if _, ok := r.settings.Catalog.View().Keyspace(keyspace); !ok {
		return [32]byte{}, coordinator.UnknownKeyspace(keyspace)
	}
	return parseSHA256("sha256", candidate)
}

// ShadowStatus gathers the reports of all members.
func (r *Resolvers) ShadowStatus(ctx context.Context, keyspace string) (schema.ShadowStatus, error) {
	if _, ok := r.settings.Catalog.View().Keyspace(keyspace); !ok {
		return schema.ShadowStatus{}, coordinator.UnknownKeyspace(keyspace)
	}
	out := schema.ShadowStatus{Nodes: map[string]schema.ShadowReport{}}
	for _, a := range r.broadcastAction(ctx, &wire.ResolverAct{Act: wire.ActShadowReport, Keyspace: keyspace}) {
		var report schema.ShadowReport
		if a.Err == nil && a.Reply.Done {
			a.Err = json.Unmarshal(a.Reply.Report, &report)
		}
		switch {
		case a.Err != nil:
			out.Unheard = append(out.Unheard, a.Node)
		case a.Reply.Done:
			out.Nodes[a.Node] = report
			out.Add(report)
		}
	}
	if len(out.Nodes) == 0 {
		return schema.ShadowStatus{}, &problem.Error{Code: problem.NotFound, Detail: "no reachable member is running a shadow test for the keyspace"}
	}
	return out, nil
}

// StopShadow stops the shadow on all reachable members. Other members stop it when they receive the
// metadata.
func (r *Resolvers) StopShadow(ctx context.Context, keyspace string) error {
	if _, ok := r.settings.Catalog.View().Keyspace(keyspace); !ok {
		return coordinator.UnknownKeyspace(keyspace)
	}
	if err := r.settings.Bindings.Shadow(ctx, keyspace, [32]byte{}); err != nil {
		return coordinator.MetadataError(err)
	}
	for _, a := range r.broadcastAction(ctx, &wire.ResolverAct{Act: wire.ActShadowStop, Keyspace: keyspace}) {
		if a.Err != nil {
			r.settings.Logger.Warn("failed to stop the shadow resolver on a member", "keyspace", keyspace, "member", a.Node, "err", a.Err)
		}
	}
	return nil
}

// Promote activates an uploaded candidate as Upload would, and stops the shadow. An empty candidate
// selects the current shadow.
func (r *Resolvers) Promote(ctx context.Context, keyspace, candidate, check string, remedy schema.SiblingRemedy) (schema.ResolverUpload, error) {
	if candidate == "" {
		st, err := r.ShadowStatus(ctx, keyspace)
		if err != nil {
			return schema.ResolverUpload{}, err
		}
		for _, report := range st.Nodes {
			if candidate != "" && candidate != report.SHA256 {
				return schema.ResolverUpload{}, &problem.Error{Code: problem.Conflict, Detail: "the members run different candidates; specify one by its SHA-256"}
			}
			candidate = report.SHA256
		}
	}
	id, err := r.candidate(keyspace, candidate)
	if err != nil {
		return schema.ResolverUpload{}, err
	}
	module, config, err := conflict.Parts(ctx, r.Fetch, id)
	if err != nil {
		return schema.ResolverUpload{}, fetchError(err)
	}
	upload := schema.Upload{Module: module, Config: config, Check: check, Builtin: r.builtinName(id), Siblings: remedy}
	up, err := r.Upload(ctx, keyspace, upload)
	if err != nil {
		return up, err
	}
	if err := r.StopShadow(ctx, keyspace); err != nil {
		return up, fmt.Errorf("promoted, but failed to stop the shadow: %w", err)
	}
	return up, nil
}
