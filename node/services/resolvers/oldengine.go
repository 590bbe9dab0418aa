package resolvers

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/schema"
)

// OldBuiltin returns the name of a built-in resolver if the module is a build of it that merges without an ancestor that it
// cannot read, as those of releases 0.1 to 0.13 do. Otherwise it returns "".
func OldBuiltin(module [32]byte) string {
	switch binary.BigEndian.Uint64(module[:]) { // the start of the SHA-256
	case 0x7e7d6f2318859627, 0xc5cec7ea70bb0207, 0xd808af0bfdf58b40, 0x38aaca275684cba4:
		return "cart"
	case 0xc0b4597c1aaf60a5, 0xeb8bfc3afa342996, 0x14775509dd354b23, 0x8a26cc55340e3941, 0xe89faad963d2cc23:
		return rulesModule
	case 0x06a9dee627eb6a25, 0xc227506d05554573, 0xf5e692b6da16cb71:
		return "json-union"
	case 0x5fd712833ea6d9be, 0xd186e13b35142577, 0x85e136070c1bb4bc, 0xf8dc2fc838b65001:
		return "set-union"
	}
	return ""
}

// hasEarlierDefaults reports whether a resolver has the defaults of releases 0.14 to 0.16: of two changes of a field, the greater
// value wins, and "", 0 or false from an encoder count as a change. Its owner may rely on that, so no node renews it.
func hasEarlierDefaults(kind schema.ResolverKind, module, configuration []byte) bool {
	if kind == schema.KindScript {
		return !bytes.Contains(module, []byte(laterChangeMark)) && bytes.Contains(configuration, []byte("mergeFields"))
	}
	sum := sha256.Sum256(module)
	switch binary.BigEndian.Uint64(sum[:]) {
	case 0xb4fe29679bb5a5e1, 0x3978a1f25615768a, 0x407ef3295abce2a3, // json-merge
		0xcf305ebbdc493803, 0x956d0746ee976f9e, 0x29bcf225fd1df9fc, // json-union
		0x4bf2acad1f473c7b, 0x01be6d57ae089575: // set-union
		return true
	}
	return false
}

// hasOldEngine reports whether a version's engine or built-in resolver has a known wrong result.
func (r *Resolvers) hasOldEngine(id [32]byte) bool {
	return OldBuiltin(id) != "" || r.contentsOf(id).isOldEngine
}

// replaceOldBuiltin gives an upload of an old build of a built-in resolver the current build, which a renewal
// would activate anyway. It returns a warning if it has done so.
func (r *Resolvers) replaceOldBuiltin(u *schema.Upload) (warning string) {
	name := OldBuiltin(sha256.Sum256(u.Module))
	if name == "" {
		return ""
	}
	current, ok := r.settings.Builtins(name)
	if !ok {
		return ""
	}
	u.Module = current
	return fmt.Sprintf("the module is an old build of builtin:%s, which can lose changes, so the current build was stored instead", name)
}

// RenewCommand returns the command that gives a keyspace's active resolver the current engine.
func RenewCommand(keyspace string, active schema.ResolverVersion) string {
	upload := "dynamo resolver upload " + keyspace + " --renew"
	switch {
	case active.FromFile: // an upload would detach the resolver from the cluster file
		return "dynamo keyspace apply " + keyspace + " -f FILE"
	case active.Check != nil && active.Check.Outcome == schema.CheckOff:
		return upload + " --check off"
	}
	return upload
}

// EngineWarnings names the active resolvers with an old engine, or with the defaults of an earlier release. It
// reads each module from the disk once.
func (r *Resolvers) EngineWarnings(v *cluster.View) (out []string) {
	for _, ks := range v.Keyspaces() {
		b, err := findVersion(v, ks, 0)
		if err != nil {
			continue
		}
		command := func() string { return RenewCommand(ks.Name, r.describe(b, v.Sources(ks))) }
		switch {
		case r.hasOldEngine(b.SHA256):
			state := "the nodes are renewing it"
			if reason := r.renewals.failure(ks.Name, b.Epoch); reason != "" {
				state = fmt.Sprintf("its renewal has failed, because %s: renew it with %q", reason, command())
			}
			out = append(out, fmt.Sprintf("the resolver of keyspace %s has an old engine, and merges no conflicts; %s", ks.Name, state))
		case ks.Ancestors && r.contentsOf(b.SHA256).hasEarlierDefaults && r.kind(b) != schema.KindModule: // --renew refuses a module
			out = append(out, fmt.Sprintf("the resolver of keyspace %s is from a release before 0.17, and merges by the earlier defaults, "+
				"under which a later change can lose: when all nodes are upgraded, renew it with %q", ks.Name, command()))
		}
	}
	return out
}
