package resolvers

import (
	"encoding/json"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
)

// An untested update function is reported, but does not keep a lawful merge from collapsing siblings.
func TestUntestedOperationsAllowCollapse(t *testing.T) {
	for _, question := range []*laws.Violation{nil, {Invented: true}} {
		r := laws.Report{Outcome: laws.Inconclusive, Missed: []string{laws.InTurn}, Question: question}
		for _, c := range []schema.ResolverCheck{checkResult(r), checkResult(r).Answered()} {
			if c.Outcome != schema.OutcomeInconclusive || !c.OperationsUntested || !c.Sound() {
				t.Errorf("got %+v", c)
			}
		}
		r.Missed = append(r.Missed, laws.Associative)
		if c := checkResult(r); c.Sound() {
			t.Errorf("sound with an untested merge law: %+v", c)
		}
	}
}

// The fields for operations must not change the encoding of certificates that do not use them.
func TestCertificateEncodingOfRelease02(t *testing.T) {
	const old = `{"time":"2026-12-24T00:00:00Z","live":false,"outcome":"lawful","tested":1,"failed":0,"laws":{"commutative":1},` +
		`"evidence":[{"law":"commutative","equation":"f(b,a) = f(a,b)","inputs_base64":["MQ==",null],"times_ms":[1,2],"outputs_base64":["MQ==","MQ=="]}]}`
	var c LawCertificate
	assert.OK(t, json.Unmarshal([]byte(old), &c))
	if got, err := json.Marshal(c); err != nil || string(got) != old {
		t.Errorf("got %s, %v", got, err)
	}
}
