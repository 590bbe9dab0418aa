package laws

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// noValue is how a counterexample shows a key that is absent or deleted.
const noValue = "no value"

// equation converts r to an Equation for a report. Earlier releases ignore the fields for
// operations, so Inputs and Ancestor describe the merge, which is meaningful without those fields.
func (r race) equation() Equation {
	if r.merged.sameBytes(r.qp) { // show the order that matches
		r = race{base: r.base, p: r.q, q: r.p, a: r.b, b: r.a, merged: r.merged, pq: r.qp, qp: r.pq}
	}
	return Equation{
		Law: InTurn, Text: "f(a,b) = p and q in turn",
		Ancestor: r.base.bytes, Operations: [][]byte{r.p.Body, r.q.Body},
		Inputs: [][]byte{r.a.bytes, r.b.bytes}, TimesMs: []uint64{r.a.timeMs, r.b.timeMs},
		Outputs: [2][]byte{r.merged.bytes, r.pq.bytes}, OtherOrder: r.qp.bytes,
	}
}

func (r race) violation() *Violation {
	e := r.equation()
	return &Violation{Equation: e, Loss: "Starting from " + e.raceSummary() + ". " + e.raceAdvice()}
}

func nondeterministicUpdate(v value, s step, first, second value) *Violation {
	return &Violation{
		Equation: Equation{
			Law: Deterministic, Text: "update(a,p) = update(a,p)",
			Inputs: [][]byte{v.bytes}, TimesMs: []uint64{v.timeMs}, Operations: [][]byte{s.Body},
			Outputs: [2][]byte{first.bytes, second.bytes},
		},
		Loss: fmt.Sprintf("The operation p = %s gave two different results on the same value. "+
			"An update must depend on its request alone.", operationText(s.Body)),
	}
}

// isRace reports whether e is a complete equation of the law InTurn.
func (e Equation) isRace() bool {
	return e.Law == InTurn && len(e.Operations) == 2 && len(e.Inputs) == 2
}

func (e Equation) raceSummary() string {
	return fmt.Sprintf("%s, the concurrent operations p = %s and q = %s merge to %s, but p then q gives %s and q then p gives %s",
		excerpt(e.Ancestor, noValue), operationText(e.Operations[0]), operationText(e.Operations[1]),
		excerpt(e.Outputs[0], noValue), excerpt(e.Outputs[1], noValue), excerpt(e.OtherOrder, noValue))
}

func (e Equation) raceAdvice() string {
	if sameJSON(e.Outputs[0], e.Outputs[1]) || sameJSON(e.Outputs[0], e.OtherOrder) {
		return "The results differ only in their encoding. Use the same encoder for merge and update."
	}
	return "An acknowledged operation would be lost or counted wrongly. Make the merge combine what " +
		"each side changed since the ancestor, and offer only operations that fit that merge."
}

func (e Equation) explainRace() string {
	var b strings.Builder
	fmt.Fprintf(&b, "broken law: %s: the merge of two concurrent operations differs from running one after the other\n", e.Law)
	fmt.Fprintf(&b, "  ancestor = %s\n", excerpt(e.Ancestor, noValue))
	for i, op := range e.Operations {
		fmt.Fprintf(&b, "  %c = %s  gives  %c = %s\n", 'p'+i, operationText(op), 'a'+i, excerpt(e.Inputs[i], noValue))
	}
	fmt.Fprintf(&b, "  merging a and b  gives  %s\n", excerpt(e.Outputs[0], noValue))
	fmt.Fprintf(&b, "  p then q         gives  %s\n", excerpt(e.Outputs[1], noValue))
	fmt.Fprintf(&b, "  q then p         gives  %s\n", excerpt(e.OtherOrder, noValue))
	return b.String() + e.raceAdvice() + "\n"
}

// operationText formats an operation. JSON is compacted, because sample files contain line breaks.
func operationText(body []byte) string {
	var compact bytes.Buffer
	if json.Compact(&compact, body) == nil {
		body = compact.Bytes()
	}
	return excerpt(body, `""`)
}
