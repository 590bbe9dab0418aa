package resolvers

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/resolver/laws"
)

// Keyspaces can share a module, but a check uses the values and samples of one keyspace. Only that keyspace
// may see its result.

const (
	// metaCertificate, followed by a version's hash in hex, is the metadata key of its law check results. The
	// value is a version byte followed by JSON. All releases ignore a version byte that they do not know.
	metaCertificate = "law-certificate/"
	// certificateVersion precedes one LawCertificate of an unknown keyspace, as releases up to 0.9 store it.
	certificateVersion = 1
	// certificateListVersion precedes a list of ownedCertificate, newest first.
	certificateListVersion = 2
	// maxCertificateBytes limits the stored certificates of one module.
	maxCertificateBytes = 256 << 10
)

// LawCertificate is the result of a law check, as it is stored and shown in a resolver's status.
type LawCertificate struct {
	Time time.Time `json:"time"` // when the check ran
	// Live is true if the inputs came from real conflicts rather than samples.
	Live      bool            `json:"live"`
	Outcome   laws.Outcome    `json:"outcome"`        // lawful, unlawful, inconclusive or untested
	Tested    int             `json:"tested"`         // the number of equations
	Failed    int             `json:"failed"`         // those on which the module failed
	Laws      map[string]int  `json:"laws,omitempty"` // the number of equations by law
	Evidence  []laws.Equation `json:"evidence"`       // some of the equations
	Violation *laws.Violation `json:"violation,omitempty"`
	// Detail and Findings are those of [dynamo/node/schema.ResolverCheck].
	Detail   string   `json:"detail,omitempty"`
	Findings []string `json:"findings,omitempty"`
	// SamplesOnly is true if the check used no stored values. Only then are its inputs and outputs stored.
	SamplesOnly bool `json:"samples_only,omitempty"`
}

// ownedCertificate is the last certificate of a module in one keyspace.
type ownedCertificate struct {
	// KeyspaceID is 0 if the keyspace is unknown.
	KeyspaceID uint64 `json:"keyspace_id"`
	LawCertificate
}

// checkedData describes the stored values that a check has used.
type checkedData struct {
	keyspace cluster.Keyspace
	keys     []keyValues
	// live means that the check ran on a real conflict. keys has no values if this node is not a replica.
	live bool
}

func (d checkedData) isEmpty() bool { return len(d.keys) == 0 && !d.live }

// storeCertificate writes the result of a check to the local disk.
func (l *Laws) storeCertificate(id [32]byte, r laws.Report, data checkedData) {
	check := checkResult(r)
	c := LawCertificate{
		Time: l.settings.Now().UTC(), Live: data.live, Outcome: r.Outcome, Tested: r.Tested, Failed: r.Failed, Laws: r.Laws,
		Evidence: r.Evidence, Violation: r.Violation, Detail: check.Detail, Findings: r.Findings, SamplesOnly: data.isEmpty(),
	}
	l.examples.set(id, data.keyspace.ID(), newExample(id, c, check, data))
	if !c.SamplesOnly {
		c = c.redacted()
	}
	l.certificateMu.Lock()
	defer l.certificateMu.Unlock()
	newest := ownedCertificate{data.keyspace.ID(), c}
	others := slices.DeleteFunc(l.storedCertificates(id), func(old ownedCertificate) bool { return old.KeyspaceID == newest.KeyspaceID })
	b, err := encodeCertificates(slices.Insert(others, 0, newest))
	if err == nil {
		err = l.settings.Disk.PutMeta(metaCertificate+hex.EncodeToString(id[:]), b)
	}
	if err != nil {
		l.settings.Logger.Error("failed to store the evidence of a law check", "resolver", hex.EncodeToString(id[:8]), "err", err)
	}
}

// encodeCertificates returns the stored form of list. To fit maxCertificateBytes, it first drops evidence, and
// then the oldest certificates.
func encodeCertificates(list []ownedCertificate) ([]byte, error) {
	for {
		b, err := json.Marshal(list)
		isTooLarge := len(b) > maxCertificateBytes
		hasEvidence := slices.ContainsFunc(list, func(c ownedCertificate) bool { return len(c.Evidence) > 0 })
		switch {
		case isTooLarge && hasEvidence:
			for i, c := range list {
				list[i].Evidence = c.Evidence[:len(c.Evidence)/2]
			}
		case isTooLarge && len(list) > 1:
			list = list[:len(list)/2]
		default:
			return append([]byte{certificateListVersion}, b...), err
		}
	}
}

// storedCertificates returns the certificates of a version, newest first. It returns none if they are unreadable.
func (l *Laws) storedCertificates(id [32]byte) []ownedCertificate {
	b, _, err := l.settings.Disk.Meta(metaCertificate + hex.EncodeToString(id[:]))
	var list []ownedCertificate
	var single LawCertificate
	switch {
	case err != nil:
		l.settings.Logger.Error("failed to read the evidence of a law check", "resolver", hex.EncodeToString(id[:8]), "err", err)
	case len(b) == 0:
	case b[0] == certificateListVersion && json.Unmarshal(b[1:], &list) == nil:
		return list
	case b[0] == certificateVersion && json.Unmarshal(b[1:], &single) == nil:
		return []ownedCertificate{{LawCertificate: single.redacted()}}
	}
	return nil
}

// CertificateIn returns this node's last check result for a version in a keyspace as JSON, or nil.
func (l *Laws) CertificateIn(ks cluster.Keyspace, id [32]byte) json.RawMessage {
	if e := l.currentExample(ks, id); e != nil {
		return e.certificate
	}
	for _, c := range l.storedCertificates(id) {
		if c.KeyspaceID == ks.ID() || (c.KeyspaceID == 0 && !isShared(l.settings.View(), ks, id)) {
			b, _ := json.Marshal(c.LawCertificate) // c comes from JSON
			return b
		}
	}
	return nil
}

// isShared reports whether a keyspace other than ks has the version in its history.
func isShared(v *cluster.View, ks cluster.Keyspace, id [32]byte) bool {
	isVersion := func(b cluster.Binding) bool { return b.SHA256 == id }
	return slices.ContainsFunc(v.Keyspaces(), func(other cluster.Keyspace) bool {
		return other.Name != ks.Name && slices.ContainsFunc(v.Bindings(other.Name), isVersion)
	})
}

// Forget clears the certificates of a removed version.
func (l *Laws) Forget(id [32]byte) error {
	l.examples.forget(id)
	l.certificateMu.Lock()
	defer l.certificateMu.Unlock()
	name := metaCertificate + hex.EncodeToString(id[:])
	b, ok, err := l.settings.Disk.Meta(name)
	if err != nil || !ok || len(b) == 0 {
		return err
	}
	return l.settings.Disk.PutMeta(name, []byte{})
}
