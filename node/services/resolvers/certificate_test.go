package resolvers

import (
	"crypto/sha256"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/resolver/laws"
)

// The evidence of a check is stored, truncated to its size limit.
func TestCertificateKeepsEvidence(t *testing.T) {
	s, err := store.Open(store.Options{Dir: t.TempDir(), Rand: testenv.Rand(), Now: time.Now})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	l := NewLaws(LawSettings{Disk: s, Now: time.Now, Logger: slog.New(slog.DiscardHandler)})
	id := [32]byte{1}
	if c := l.Certificate(id); c != nil {
		t.Fatalf("got certificate %s before any check, want none", c)
	}
	assert.OK(t, l.Forget(id))
	big := []byte(strings.Repeat("x", 50<<10))
	var evidence []laws.Equation
	for range 16 {
		evidence = append(evidence, laws.Equation{Law: "commutative", Inputs: [][]byte{big}, Outputs: [2][]byte{big, big}})
	}
	l.storeCertificate(id, laws.Report{Outcome: laws.Lawful, Tested: 16, Evidence: evidence}, checkedData{})
	var got LawCertificate
	assert.OK(t, json.Unmarshal(l.Certificate(id), &got))
	if got.Outcome != laws.Lawful || got.Tested != 16 || got.Live || len(got.Evidence) == 0 || len(got.Evidence) == 16 {
		t.Fatalf("outcome %s, tested %d, live %t, %d equations", got.Outcome, got.Tested, got.Live, len(got.Evidence))
	}
	for range 2 {
		if err := l.Forget(id); err != nil || l.Certificate(id) != nil {
			t.Fatalf("Forget did not remove the certificate: %v", err)
		}
	}
}

// metaDisk stores one value of metadata.
type metaDisk struct {
	Disk
	value []byte
}

func (d *metaDisk) Meta(string) ([]byte, bool, error) { return d.value, true, nil }

func (d *metaDisk) PutMeta(_ string, b []byte) error {
	d.value = b
	return nil
}

func TestCertificateOmitsStoredValues(t *testing.T) {
	const value, inBase64 = "secret", "c2VjcmV0"
	wantNoValue := func(what string, b []byte) {
		t.Helper()
		if text := string(b); strings.Contains(text, value) || strings.Contains(text, inBase64) || !strings.Contains(text, laws.Commutative) {
			t.Errorf("%s: got %s, want the law and no value", what, b)
		}
	}
	disk := &metaDisk{}
	l := NewLaws(LawSettings{Disk: disk, Now: time.Now})
	e := laws.Equation{Law: laws.Commutative, Inputs: [][]byte{[]byte(value)}, TimesMs: []uint64{1}}
	r := laws.Report{Outcome: laws.Unlawful, Evidence: []laws.Equation{e}, Violation: &laws.Violation{Equation: e}, Findings: []string{value}}
	l.storeCertificate([32]byte{1}, r, checkedData{live: true})
	wantNoValue("on the disk", disk.value)

	old, err := json.Marshal(LawCertificate{Outcome: r.Outcome, Evidence: r.Evidence, Violation: r.Violation, Detail: r.Violation.String(), Findings: r.Findings})
	assert.OK(t, err)
	disk.value = append([]byte{certificateVersion}, old...)
	wantNoValue("stored by release 0.8", l.Certificate([32]byte{1}))
}

func TestEachKeyspaceHasItsOwnCertificate(t *testing.T) {
	disk := &metaDisk{}
	l := NewLaws(LawSettings{Disk: disk, Now: time.Now})
	id := [32]byte{1}
	keyspace := func(i int) cluster.Keyspace { return cluster.Keyspace{Name: "ks", Generation: uint64(i)} }
	for i := 1; i <= 30; i++ {
		if got := l.CertificateIn(keyspace(i), id); got != nil {
			t.Fatalf("got %.200s before the keyspace's first check", got)
		}
		r := laws.Report{Outcome: laws.Lawful, Tested: i, Findings: []string{strings.Repeat("x", 10<<10)}}
		l.storeCertificate(id, r, checkedData{keyspace: keyspace(i)})
		for _, want := range []int{i, max(1, i-1)} {
			var got LawCertificate
			assert.OK(t, json.Unmarshal(l.CertificateIn(keyspace(want), id), &got))
			if got.Tested != want || len(disk.value) > 1+maxCertificateBytes {
				t.Fatalf("keyspace %d got the certificate of %d, and the record has %d bytes", want, got.Tested, len(disk.value))
			}
		}
	}
}

func TestCertificateOfRelease09(t *testing.T) {
	f, module := newFixture(t), selectingModule(0)
	disk := &metaDisk{value: []byte("\x01" + `{"outcome":"lawful","tested":7,"findings":["secret"],"samples_only":true}`)}
	l := NewLaws(LawSettings{Disk: disk, View: f.state.View})
	assert.OK(t, f.upload(t, module))
	notes, _ := f.state.View().Keyspace("notes")
	if got := string(l.CertificateIn(notes, sha256.Sum256(module))); !strings.Contains(got, `"tested":7`) || strings.Contains(got, "secret") {
		t.Errorf("got %s, want the counts and no sample", got)
	}
	_, err := f.Upload(t.Context(), "default", schema.Upload{Module: module, Check: schema.CheckOff})
	assert.OK(t, err)
	if got := l.CertificateIn(notes, sha256.Sum256(module)); got != nil {
		t.Errorf("got %s, which may be that of another keyspace", got)
	}
}

// Certificate returns this node's last stored check result for a version as JSON, or nil.
func (l *Laws) Certificate(id [32]byte) json.RawMessage {
	list := l.storedCertificates(id)
	if len(list) == 0 {
		return nil
	}
	b, _ := json.Marshal(list[0].LawCertificate) // it comes from JSON
	return b
}
