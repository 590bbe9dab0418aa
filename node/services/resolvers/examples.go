package resolvers

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
)

// maxExamples limits the examples that a node keeps. Each has at most maxCertificateBytes.
const maxExamples = 16

// example is the result of a check that quotes stored values. It is kept only in memory, and is shown only while
// this node still stores all those values. It therefore does not outlast a purge, an expiry or a move.
type example struct {
	module      [32]byte
	keyspaceID  uint64
	sources     []valueDigest
	certificate json.RawMessage
	check       schema.ResolverCheck
}

// newExample returns nil if the result has nothing to show, is too large, or has no local values to depend on.
func newExample(module [32]byte, c LawCertificate, check schema.ResolverCheck, data checkedData) *example {
	if check.Outcome == schema.OutcomeLawful && len(check.Findings) == 0 {
		return nil
	}
	sources := digestsOf(data.keys)
	c.Evidence = c.Evidence[:0] // the tests that passed are not worth the memory
	certificate, err := json.Marshal(c)
	if err != nil || len(certificate) > maxCertificateBytes || len(sources) == 0 {
		return nil
	}
	return &example{module: module, keyspaceID: data.keyspace.ID(), sources: sources, certificate: certificate, check: truncateCheck(check)}
}

// valueDigest identifies a value of a key.
type valueDigest struct {
	key    []byte
	sha256 [32]byte
}

func digestsOf(keys []keyValues) (out []valueDigest) {
	for _, k := range keys {
		for _, v := range k.values {
			out = append(out, valueDigest{bytes.Clone(k.key), sha256.Sum256(v.Bytes)})
		}
	}
	return out
}

// examples holds the latest example of each module in each keyspace.
type examples struct {
	mu struct {
		sync.Mutex
		oldestFirst []*example
	}
}

// set replaces the example of a module in a keyspace. e may be nil.
func (s *examples) set(module [32]byte, keyspaceID uint64, e *example) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.DeleteFunc(s.mu.oldestFirst, func(old *example) bool { return old.module == module && old.keyspaceID == keyspaceID })
	if e != nil {
		list = append(list, e)
	}
	s.mu.oldestFirst = slices.Delete(list, 0, max(0, len(list)-maxExamples))
}

// forget removes all examples of a module.
func (s *examples) forget(module [32]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.oldestFirst = slices.DeleteFunc(s.mu.oldestFirst, func(e *example) bool { return e.module == module })
}

func (s *examples) get(module [32]byte, keyspaceID uint64) *example {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.mu.oldestFirst {
		if e.module == module && e.keyspaceID == keyspaceID {
			return e
		}
	}
	return nil
}

// currentExample returns the example of a module, or nil if there is none or one of its values is gone.
func (l *Laws) currentExample(ks cluster.Keyspace, module [32]byte) *example {
	e := l.examples.get(module, ks.ID())
	if e == nil {
		return nil
	}
	for _, source := range e.sources {
		isSource := func(v causal.Value) bool { return sha256.Sum256(v.Bytes) == source.sha256 }
		if !slices.ContainsFunc(l.localValues(ks.Name, source.key).values, isSource) {
			return nil
		}
	}
	return e
}

// localValues returns the values of a key on this node. It returns none if they cannot be read.
func (l *Laws) localValues(keyspace string, key []byte) keyValues {
	v := l.settings.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return keyValues{}
	}
	r, err := l.settings.Disk.Get(replica.Ref(v, wire.Target{Keyspace: keyspace, KeyspaceID: ks.ID(), Key: key}, ""))
	if err != nil {
		return keyValues{}
	}
	return valuesOfVersions(key, r.Object.Versions)
}

// Example returns this node's last check of a module with the stored values that it quotes, if it still has them.
func (l *Laws) Example(keyspace string, module [32]byte) (schema.ResolverCheck, bool) {
	ks, _ := l.settings.View().Keyspace(keyspace)
	e := l.currentExample(ks, module)
	if e == nil {
		return schema.ResolverCheck{}, false
	}
	return e.check, true
}
