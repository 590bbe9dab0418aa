package resolvers

import (
	"context"
	"encoding/json"
	"testing"

	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Clients depend on this JSON in the response to an upload.
func TestCheckResult(t *testing.T) {
	last := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		return resolver.Response{Payload: in[len(in)-1].Value}, nil
	}
	samples := [][]byte{[]byte("[2]"), []byte("[10]")}
	for want, r := range map[string]laws.Report{
		`{"outcome":"unlawful","detail":"commutative: f(b,a) = f(a,b) does not hold: a = [], b = \"0\", one side gives [], the other \"0\"",` +
			`"tested":1,"evidence":1,"law":"commutative","equation":"f(b,a) = f(a,b)","inputs_base64":["W10=","MA=="],"outputs_base64":["W10=","MA=="],` +
			`"loss":"The result depends on the order of the siblings, so data from one of them can be lost. Break ties by comparing the values, not by their position."}`: laws.Check(t.Context(), last, samples, laws.Options{}),
		`{"outcome":"lawful","detail":"9 tests passed on 2 samples, 3 were skipped because the resolver refused the input or failed","tested":9,"failed":3}`: {Outcome: laws.Lawful, Tested: 9, Failed: 3, Samples: 2},
		`{"outcome":"inconclusive","detail":"9 tests passed on 2 samples, 3 were skipped because the resolver refused the input or failed, 4 were skipped because the resolver does not accept deletes; never tested: idempotent (first error: no)","tested":9,"failed":3}`: {
			Outcome: laws.Inconclusive, Tested: 9, Failed: 3, Samples: 2, Unasked: 4, Missed: []string{laws.Idempotent}, Refusal: "no",
		},
		`{"outcome":"inconclusive","detail":"9 tests passed on 2 samples. On invented siblings a law is broken: commutative: f(b,a) = f(a,b) does not hold: ` +
			`a = \"1\", b = \"2\", one side gives \"1\", the other \"2\". ` + laws.QuestionAdvice + `","tested":9,"law":"commutative","equation":"f(b,a) = f(a,b)",` +
			`"inputs_base64":["MQ==","Mg=="],"outputs_base64":["MQ==","Mg=="],"loss":"x","question":"` + laws.QuestionAdvice + `"}`: {
			Outcome: laws.Inconclusive, Tested: 9, Samples: 2, Question: &laws.Violation{Invented: true, Loss: "x", Equation: laws.Equation{
				Law: laws.Commutative, Text: "f(b,a) = f(a,b)", Inputs: [][]byte{{'1'}, {'2'}}, Outputs: [2][]byte{{'1'}, {'2'}},
			}},
		},
		`{"outcome":"untested","detail":"nothing was tested: the resolver refused or failed all 3 tests on 2 samples (first error: no)","failed":3}`: {Outcome: laws.Untested, Failed: 3, Samples: 2, Refusal: "no"},
		`{"outcome":"untested","detail":"the check needs two different values, as samples or stored in the keyspace"}`:                               laws.Check(t.Context(), last, samples[:1], laws.Options{}),
	} {
		b, err := json.Marshal(checkResult(r))
		if err != nil || string(b) != want {
			t.Errorf("%s, %v, want %s", b, err, want)
		}
	}
}
