package resolvers

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const (
	// liveSamples bounds how many values of the keyspace a law check takes from this node's disk.
	liveSamples = 64
	// oddKeyBudget limits the search for the keys whose values have failed a law check.
	oddKeyBudget = 5 * time.Second
	// maxPartners limits the other keys with which that search tests one key.
	maxPartners = 4
)

// keyValues is a key and some of its values. Samples have no key.
type keyValues struct {
	key    []byte
	values []causal.Value
}

// storedValues is the part of a law check's input that comes from the disk.
type storedValues struct {
	// conflicts are tested key by key. values are tested together, and with the samples.
	conflicts, values []keyValues
}

func valuesOfVersions(key []byte, versions []causal.Version) keyValues {
	out := keyValues{key: key}
	for _, v := range versions {
		if !v.Deleted {
			out.values = append(out.values, v.Value)
		}
	}
	return out
}

// valuesOfConflicts returns the conflicts that have several values.
func valuesOfConflicts(conflicts []conflict.Conflicted) (out []keyValues) {
	for _, c := range conflicts {
		if values := valuesOfVersions(c.Key, c.Versions); len(values.values) > 1 {
			out = append(out, values)
		}
	}
	return out
}

// pooled returns the values of samples and of all keys.
func pooled(samples [][]byte, keys ...keyValues) (out keyValues) {
	for _, b := range samples {
		out.values = append(out.values, causal.Value{Bytes: b})
	}
	for _, k := range keys {
		out.values = append(out.values, k.values...)
	}
	return out
}

// checkValues runs a law check. It takes only the name of the keyspace and the limit of a value from p.
func checkValues(ctx context.Context, m *resolver.Module, p conflict.Policy, in keyValues, o laws.Options) laws.Report {
	values := make([][]byte, len(in.values))
	o.ContentTypes = make([]string, len(in.values))
	for i, v := range in.values {
		values[i], o.ContentTypes[i] = v.Bytes, v.ContentType
	}
	return laws.CheckModule(ctx, m, p.Keyspace, in.key, p.MaxValueBytes, values, o)
}

// Values returns a sample of the values of a keyspace on this node.
func (l *Laws) Values(ks cluster.Keyspace) (out [][]byte) {
	for _, v := range pooled(nil, l.liveValues(ks)...).values {
		out = append(out, v.Bytes)
	}
	return out
}

// liveValues returns up to liveSamples values of a keyspace that this node holds.
func (l *Laws) liveValues(ks cluster.Keyspace) (out []keyValues) {
	room := liveSamples
	for p := 0; p < l.settings.View().Ring.Q() && room > 0; p++ {
		err := l.settings.Disk.Scan(ring.Partition(p), ks.ID(), nil, nil, func(key []byte, r store.Record) bool {
			if k := valuesOfVersions(bytes.Clone(key), r.Object.Versions); len(k.values) > 0 {
				k.values = k.values[:min(len(k.values), room)]
				room -= len(k.values)
				out = append(out, k)
			}
			return room > 0
		})
		if err != nil {
			l.settings.Logger.Warn("failed to read values for the law check", "keyspace", ks.Name, "err", err)
		}
	}
	return out
}

// withoutOddKeys looks for the keys whose values have made a law check fail. It tests each key together with
// two samples or, if there are none, with the values of another key. It returns the remaining values, and
// the keys.
//
// It returns no keys if it finds none, or more than one and more than half of them. The fault is then the
// resolver's, because it cannot merge what the keyspace usually holds.
func (l *Laws) withoutOddKeys(ctx context.Context, p conflict.Policy, m *resolver.Module, samples [][]byte, stored storedValues, o laws.Options) (rest storedValues, odd []string, lackedMemory bool) {
	if l.settings.Rounds == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, oddKeyBudget)
		defer cancel()
	}
	o.Verbatim, o.Rounds = true, monitorRounds
	o.Findings = false
	breaksLaw := func(in keyValues) bool {
		r := checkValues(ctx, m, p, in, o)
		lackedMemory = lackedMemory || r.LackedMemory
		return r.Outcome == laws.Unlawful
	}
	all := distinctKeys(slices.Concat(stored.conflicts, stored.values))
	for i, k := range all {
		// The key is odd if it fails beside each partner, because a partner may be odd itself.
		var partners []keyValues
		if len(samples) > 1 {
			partners = append(partners, pooled(samples[:2]))
		} else {
			others := slices.Concat(all[i+1:], all[:i])
			partners = others[:min(len(others), maxPartners)]
		}
		passesWith := func(partner keyValues) bool { return !breaksLaw(pooled(nil, k, partner)) }
		isOdd := !slices.ContainsFunc(partners, passesWith)
		switch {
		case lackedMemory:
			return storedValues{}, nil, true
		case ctx.Err() != nil: // the key is untested, so it is left out too
		case isOdd:
			odd = append(odd, string(k.key))
		default:
			rest.values = append(rest.values, k)
		}
	}
	if len(odd) > 1 && len(odd) > len(rest.values) {
		return storedValues{}, nil, false
	}
	return rest, odd, false
}

// withOddKeys returns the result that a check has if the keys that it has left out count. They count for a version
// whose upload waived the check: it merges those keys too, so its results must be marked as unverified.
func withOddKeys(c schema.ResolverCheck) schema.ResolverCheck {
	return schema.ResolverCheck{Outcome: schema.OutcomeUnlawful, Detail: c.Warning, Tested: c.Tested, Failed: c.Failed, ThreeWay: c.ThreeWay}
}

// distinctKeys returns the first entry of each key.
func distinctKeys(all []keyValues) (out []keyValues) {
	for _, k := range all {
		if !slices.ContainsFunc(out, func(seen keyValues) bool { return bytes.Equal(seen.key, k.key) }) {
			out = append(out, k)
		}
	}
	return out
}

// oddKeysWarning tells the user of a check which keys it has left out.
func oddKeysWarning(keys []string, law string) string {
	const maxNamed = 3
	return fmt.Sprintf("the check left out stored keys on whose values the law %q breaks: %.64q (%d in all); make the resolver refuse such values",
		law, keys[:min(len(keys), maxNamed)], len(keys))
}
