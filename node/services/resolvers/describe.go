package resolvers

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// scriptEngineMark is a message that the JavaScript engine of every release contains. The engine is
// linked at build time, so its hash is not known in advance.
const scriptEngineMark = `there is no "export function merge`

// fieldOrderMark is a name in each JavaScript engine that gives equal data one order of fields, and one JSON text.
const fieldOrderMark = "unifyTexts"

// laterChangeMark is a name in each JavaScript engine whose mergeFields lets the later change win.
const laterChangeMark = "setSidesOfMerge"

// rulesEngines returns the hashes of builtin:json-merge in all releases that have merge rules.
func rulesEngines() []string {
	return []string{
		"eb8bfc3afa34299652b0f9268380a06791096193ecc2fbe08175360ea3179760", // 0.2
		"14775509dd354b233b07f73f422bfc9247b39767e887b55e42bdc6ef4a2c4aca", // 0.3
		"8a26cc55340e394190b08d9a8c4aca4d43edb7d71940a80ecf21026a78bfa143", // 0.4 and 0.5
		"e89faad963d2cc232abb667d7c86774ca6060b1d8135bf49282fe7bb5a9c92ee", // 0.6 to 0.13
		"b4fe29679bb5a5e1b027830dc204a4b0e553e7bcccd4b61591f008f9884b5918", // 0.14
		"3978a1f25615768a732177eaa9ec2a88724653158adff00786ddf2cb92c9d39d", // 0.15
		"407ef3295abce2a32adefdfcc43e8c94e90ccfaab17b9efb83ce7d1fe45edb69", // 0.16
		"9f3dd8a1edd4c43ceaaf0ef3a78db14647138189b3e3b76cfc5fe916a523a80f", // since 0.17
	}
}

// KindOf returns the kind of a resolver that was not uploaded by name. It follows from the stored bytes,
// so it is also known for a version from an earlier release, from a backup, or from a promotion.
func KindOf(module, configuration []byte) schema.ResolverKind {
	sum := sha256.Sum256(module)
	switch {
	case len(configuration) == 0:
		return schema.KindModule
	case slices.Contains(rulesEngines(), hex.EncodeToString(sum[:])):
		return schema.KindRules
	case bytes.Contains(module, []byte(scriptEngineMark)):
		return schema.KindScript
	}
	return schema.KindModule
}

// IsRules reports whether a module and its configuration are merge rules.
func IsRules(module, configuration []byte) bool {
	return KindOf(module, configuration) == schema.KindRules
}

// contents describes the stored bytes of a version.
type contents struct {
	kind               schema.ResolverKind
	configBytes        int
	configHash         [32]byte
	isOldEngine        bool
	hasEarlierDefaults bool
}

func contentsFrom(module, configuration []byte) contents {
	kind := KindOf(module, configuration)
	isOldEngine := (kind == schema.KindScript && !bytes.Contains(module, []byte(fieldOrderMark))) || OldBuiltin(sha256.Sum256(module)) != ""
	return contents{
		kind: kind, configBytes: len(configuration), configHash: sha256.Sum256(configuration),
		isOldEngine: isOldEngine, hasEarlierDefaults: hasEarlierDefaults(kind, module, configuration),
	}
}

// hasSameSource reports whether two versions are the same merge rules or the same script, whatever their engines.
func (c contents) hasSameSource(other contents) bool {
	hasEngine := c.kind == schema.KindRules || c.kind == schema.KindScript
	return hasEngine && c.kind == other.kind && c.configHash == other.configHash
}

// contentsOf returns the zero value if the version's module is not on this node's disk.
func (r *Resolvers) contentsOf(id [32]byte) contents {
	if cached, ok := r.contents.Load(id); ok {
		return cached.(contents)
	}
	module, configuration, err := conflict.Parts(context.Background(), r.localModule, id)
	if err != nil {
		return contents{}
	}
	c := contentsFrom(module, configuration)
	r.contents.Store(id, c)
	return c
}

// kind returns the kind of a version, or "" if its module is not on this node's disk.
func (r *Resolvers) kind(b cluster.Binding) schema.ResolverKind {
	if b.Builtin != "" {
		return schema.KindBuiltin
	}
	return r.contentsOf(b.SHA256).kind
}

func (r *Resolvers) localModule(_ context.Context, sha [32]byte) ([]byte, error) {
	module, found, err := r.settings.Modules.Module(sha)
	if err == nil && !found {
		err = errors.New("not on this node")
	}
	return module, err
}

// builtinName returns the name of the built-in resolver with this hash, or "". A candidate does not
// record that it was uploaded by name.
func (r *Resolvers) builtinName(id [32]byte) string {
	for _, name := range r.settings.BuiltinNames {
		if module, ok := r.settings.Builtins(name); ok && sha256.Sum256(module) == id {
			return name
		}
	}
	return ""
}

// nameOf returns the name of a built-in resolver, or that of the uploaded file.
func nameOf(b cluster.Binding, sources map[[32]byte]cluster.Source) string {
	if b.Builtin != "" {
		return b.Builtin
	}
	return sources[b.SHA256].Name
}

// ActiveKind returns the kind and name of a keyspace's active resolver, as far as they are known.
func (r *Resolvers) ActiveKind(keyspace string) (kind schema.ResolverKind, name string) {
	v := r.settings.Catalog.View()
	ks, _ := v.Keyspace(keyspace)
	b, ok := v.Active(keyspace)
	if !ok || ks.Conflict != config.PolicyResolver {
		return "", ""
	}
	return r.kind(b), nameOf(b, v.Sources(ks))
}

// sourceOf returns the parts of an upload that its translation to a module does not keep.
func sourceOf(u schema.Upload) cluster.Source {
	source := cluster.Source{Name: u.Name}
	if isRules(u.Media) && utf8.Valid(u.Module) {
		source.Text = string(u.Module)
	}
	return source
}

// recordSource stores the source of an upload in the cluster metadata. Errors are only logged, because
// the resolver works without it.
func (r *Resolvers) recordSource(ctx context.Context, ks cluster.Keyspace, source cluster.Source) {
	isEmpty := source == cluster.Source{SHA256: source.SHA256}
	wasFromFile := r.settings.Catalog.View().Sources(ks)[source.SHA256].FileEpoch != 0
	if isEmpty && !wasFromFile {
		return
	}
	if err := r.settings.Bindings.RecordSource(ctx, ks, source); err != nil {
		r.settings.Logger.Warn("failed to record the source of a resolver", "keyspace", ks.Name, "err", err)
	}
}

// Source returns a resolver version in the form in which it can be uploaded again. Version 0 is the
// active one.
func (r *Resolvers) Source(ctx context.Context, keyspace string, version int) (schema.ResolverSource, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.ResolverSource{}, coordinator.UnknownKeyspace(keyspace)
	}
	b, err := findVersion(v, ks, version)
	if err != nil {
		return schema.ResolverSource{}, err
	}
	sources := v.Sources(ks)
	out := schema.ResolverSource{Version: b.Version, SHA256: hex.EncodeToString(b.SHA256[:]), Name: nameOf(b, sources)}
	if b.Builtin != "" {
		out.Kind, out.Text = schema.KindBuiltin, config.BuiltinPrefix+b.Builtin
		return out, nil
	}
	module, configuration, err := conflict.Parts(ctx, r.Fetch, b.SHA256)
	if err != nil {
		return schema.ResolverSource{}, fetchError(err)
	}
	out.Kind = KindOf(module, configuration)
	switch uploaded := sources[b.SHA256].Text; {
	case out.Kind == schema.KindModule:
		out.Module, out.Config = module, configuration
	case out.Kind == schema.KindRules && uploaded != "":
		out.Text = uploaded
	case out.Kind == schema.KindRules:
		out.Text, out.Reconstructed = string(config.FormatRules(configuration)), true
	case utf8.Valid(configuration):
		out.Text = string(configuration)
	default: // a JSON string cannot hold these bytes
		out.Config = configuration
	}
	return out, nil
}

// findVersion returns an entry of a keyspace's resolver history. Version 0 is the active one.
func findVersion(v *cluster.View, ks cluster.Keyspace, version int) (cluster.Binding, error) {
	if version == 0 {
		b, ok := v.Active(ks.Name)
		if !ok || ks.Conflict != config.PolicyResolver {
			return b, &problem.Error{Code: problem.NotFound, Detail: fmt.Sprintf("keyspace %s has no active resolver", ks.Name)}
		}
		return b, nil
	}
	history := v.Bindings(ks.Name)
	if version < 1 || version > len(history) {
		return cluster.Binding{}, &problem.Error{Code: problem.NotFound, Detail: fmt.Sprintf("keyspace %s has no resolver version %d", ks.Name, version)}
	}
	return history[version-1], nil
}
