package laws

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxEvidenceBytes bounds the values in the evidence of a report.
const maxEvidenceBytes = 64 << 10

// Equation is a tested equation. Its inputs are named a, b, c and so on, and f is the merge.
type Equation struct {
	Law string `json:"law"` // the name of the law
	// Text is the equation, such as "f(f(a,b),c) = f(a,b,c)".
	Text string `json:"equation"`
	// Inputs are the siblings; nil is a delete. TimesMs are their times, in ms since 1970.
	Inputs  [][]byte `json:"inputs_base64"`
	TimesMs []uint64 `json:"times_ms"`
	// Ancestor is the common ancestor that was passed to every merge in the equation, or nil.
	Ancestor []byte `json:"ancestor_base64,omitzero"`
	// New means that the inputs were merged as the first writes of a key.
	New bool `json:"new,omitempty"`
	// Outputs are the results of the two sides; nil is a deletion.
	Outputs [2][]byte `json:"outputs_base64"`
	// InputTypes and OutputTypes are the content types. Each is empty if its types are all equal.
	InputTypes  []string `json:"input_types,omitempty"`
	OutputTypes []string `json:"output_types,omitempty"`
	// Operations are the operations that Text calls p and q. For the law InTurn, both start from
	// Ancestor, which is nil if the key had no value. Inputs then holds the result of each operation.
	// Outputs[0] is the merge of those results, and Outputs[1] is the result of p followed by q.
	Operations [][]byte `json:"operations_base64,omitempty"`
	// OtherOrder is the result of q followed by p; nil is a deletion.
	OtherOrder []byte `json:"other_order_base64,omitzero"`
}

// Violation is a broken law with a reproduced counterexample. For Deterministic, the outputs are
// two results of the same merge.
type Violation struct {
	Equation
	// Loss explains how the violation would lose data.
	Loss string `json:"loss"`
	// Invented is true if the check generated the inputs from samples.
	Invented bool `json:"invented,omitempty"`
	// Provisional is true if a call or the check itself ran out of time or resources. Another check of the same
	// values may then find a reason for the result, and report no violation.
	Provisional bool `json:"-"`
}

func (t testCase) equationOf(law string) Equation {
	text := t.equation.String()
	if t.oneSided {
		text = "f(a,ancestor) = a"
	}
	e := Equation{Law: law, Text: text, Outputs: [2][]byte{t.l.bytes, t.r.bytes}}
	for _, v := range t.inputs {
		e.Inputs, e.TimesMs = append(e.Inputs, v.bytes), append(e.TimesMs, v.timeMs)
	}
	if t.ancestor != nil {
		e.Ancestor, e.New = t.ancestor.bytes, t.ancestor.deleted
	}
	if t.mixed() {
		for _, v := range t.inputs {
			e.InputTypes = append(e.InputTypes, v.ctype)
		}
	}
	if t.l.ctype != t.r.ctype && !t.l.deleted && !t.r.deleted {
		e.OutputTypes = []string{t.l.ctype, t.r.ctype}
	}
	return e
}

// input formats an input, with its content type if the types differ.
func (e Equation) input(i int) string {
	return typed(excerpt(e.Inputs[i], "a delete"), e.InputTypes, i)
}

func (e Equation) output(i int) string {
	return typed(excerpt(e.Outputs[i], "a deletion"), e.OutputTypes, i)
}

func typed(text string, types []string, i int) string {
	if i < len(types) && types[i] != "" {
		return fmt.Sprintf("%s as %.100q", text, types[i])
	}
	return text
}

func (t testCase) violation() *Violation {
	if t.change != nil {
		return t.loss()
	}
	law := t.law()
	switch {
	case t.nondeterministic:
		law = Deterministic
	case t.oneSided:
	case t.differsOnlyInEncoding():
		law = Canonical
	}
	v := &Violation{Equation: t.equationOf(law)}
	v.Loss = loss(law)
	if t.oneSided {
		v.OutputTypes = nil // this law is about the bytes alone
		if d := undoneChange(t.r, t.l); d != "" {
			v.Loss += " Here " + d + "."
		}
		return v
	}
	if law == Deterministic && t.differsOnlyInEncoding() {
		v.Loss += " Both results mean the same, so the resolver probably writes a map in random order."
	}
	if d := difference(v.Outputs[0], v.Outputs[1]); d != "" {
		v.Loss += " Here " + d + "."
	}
	return v
}

// loss returns the violation of the law Preserving.
func (t testCase) loss() *Violation {
	v := &Violation{Equation: t.equationOf(Preserving)}
	v.Text = "f(a,a) keeps a"
	switch {
	case t.byMerge3 && t.probe.kind == equalValues:
		v.Text = "merge3(a,a,a) keeps a"
	case t.byMerge3:
		v.Text = "merge3(ancestor,a,b) keeps what a and b share"
	case t.probe.kind != equalValues:
		v.Text = "f(a,b) keeps what a and b share"
	case len(t.inputs) > 1:
		v.Text = t.left.String() + " keeps " + string(rune('a'+t.changed))
	}
	v.Loss = fmt.Sprintf("A merge must keep the data that all siblings share, or the next write makes the change permanent. Here %s. %s", t.change, t.change.advice())
	return v
}

// tied reports whether all inputs have the same timestamp. A minimized counterexample has equal
// timestamps only if the violation depends on them.
func (e Equation) tied() bool {
	return len(e.TimesMs) > 1 && slices.Min(e.TimesMs) == slices.Max(e.TimesMs)
}

// collect adds an equation to the evidence, up to a quota per law.
func (c *checker) collect(law string, t testCase) {
	limit := c.opts.Evidence
	if len(c.opts.Operations) > 0 {
		limit -= min(raceEvidence, limit/4) // operations are tested last
	}
	if c.report.Laws[law] <= max(1, c.opts.Evidence/4) {
		c.addEvidence(t.equationOf(law), limit)
	}
}

// addEvidence adds e to the report unless that would exceed limit equations or maxEvidenceBytes.
func (c *checker) addEvidence(e Equation, limit int) {
	size := len(e.Ancestor) + len(e.Outputs[0]) + len(e.Outputs[1]) + len(e.OtherOrder)
	for _, in := range slices.Concat(e.Inputs, e.Operations) {
		size += len(in)
	}
	if len(c.report.Evidence) < limit && c.evidenceBytes+size <= maxEvidenceBytes {
		c.evidenceBytes += size
		c.report.Evidence = append(c.report.Evidence, e)
	}
}

// loss explains how breaking a law loses data, and how to fix the resolver.
func loss(law string) string {
	switch law {
	case Deterministic:
		return "Two nodes that merge the same siblings get different values, and the next write keeps only one of them. Sort the keys of maps, and do not use a clock or random numbers."
	case Commutative:
		return "The result depends on the order of the siblings, so data from one of them can be lost. Break ties by comparing the values, not by their position."
	case Idempotent:
		return "The result changes when it is merged with one of its inputs again, as happens after a network partition, so data is counted twice or lost. Without an ancestor, do not add numbers up: keep one for each writer or id, and take the largest of each."
	case OneSided:
		return "If one side still has the ancestor's value, the result must be the other side. Compare both sides with the ancestor first, and merge only what both have changed."
	case Canonical:
		return "The results mean the same but have different bytes, so nodes never agree and keep merging them. Write fields in a fixed order, without spaces, and numbers in one format."
	}
	return "Merging the siblings in steps gives a different result than merging them at once, so nodes disagree and the next write loses data. The result must depend only on the values, not on how they are grouped."
}

// String describes the violation in one line.
func (v Violation) String() string {
	if v.isRace() {
		return InTurn + ": starting from " + v.raceSummary()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s does not hold: ", v.Law, v.Text)
	for i := range v.Inputs {
		fmt.Fprintf(&b, "%c = %s, ", 'a'+i, v.input(i))
	}
	for i, op := range v.Operations {
		fmt.Fprintf(&b, "%c = %s, ", 'p'+i, operationText(op))
	}
	if v.Ancestor != nil || v.New {
		fmt.Fprintf(&b, "ancestor = %s, ", excerpt(v.Ancestor, "no value"))
	}
	if v.tied() {
		b.WriteString("all written in the same millisecond, ")
	}
	if v.Law == Preserving {
		fmt.Fprintf(&b, "the merge gives %s. %s", v.output(0), v.Loss)
		return b.String()
	}
	fmt.Fprintf(&b, "one side gives %s, the other %s", v.output(0), v.output(1))
	return b.String()
}

// Explain describes the violation in several lines, including how data would be lost.
func (v Violation) Explain() string {
	if v.isRace() {
		return v.explainRace()
	}
	var b strings.Builder
	if v.Invented {
		b.WriteString("on invented siblings, ")
	}
	fmt.Fprintf(&b, "broken law: %s, %s\n", v.Law, v.Text)
	for i := range v.Inputs {
		fmt.Fprintf(&b, "  %c = %s\n", 'a'+i, v.input(i))
	}
	if v.Ancestor != nil || v.New {
		fmt.Fprintf(&b, "  ancestor = %s\n", excerpt(v.Ancestor, "no value"))
	}
	if v.tied() {
		b.WriteString("  all written in the same millisecond\n")
	}
	left, right, equation := strings.Cut(v.Text, " = ")
	if !equation {
		left, _, _ = strings.Cut(v.Text, " keeps ")
		fmt.Fprintf(&b, "  %s  gives  %s\n%s\n", left, v.output(0), v.Loss)
		return b.String()
	}
	if v.Law == Deterministic {
		left, right = left+", once", right+", again"
	}
	width := max(len(left), len(right))
	fmt.Fprintf(&b, "  %-*s  gives  %s\n", width, left, v.output(0))
	fmt.Fprintf(&b, "  %-*s  gives  %s\n", width, right, v.output(1))
	b.WriteString(v.Loss + "\n")
	return b.String()
}

// maxExcerptBytes is the length up to which a message shows a value in full.
const maxExcerptBytes = 240

// excerpt truncates and quotes a value. Short, printable JSON objects and arrays are not quoted.
func excerpt(b []byte, absent string) string { return excerptUpTo(b, absent, maxExcerptBytes) }

func excerptUpTo(b []byte, absent string, maxBytes int) string {
	if b == nil {
		return absent
	}
	if len(b) > maxBytes {
		return fmt.Sprintf("%q... (%d bytes)", b[:maxBytes], len(b))
	}
	if t, err := parseTree(b); err == nil && (t.kind == '{' || t.kind == '[') && printable(string(b)) {
		return string(b)
	}
	return fmt.Sprintf("%q", b)
}

func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) })
}

// short formats a JSON fragment, without quotes if it is short and printable.
func short(text string) string {
	if len(text) <= 60 && printable(text) {
		return text
	}
	return excerpt([]byte(text), "")
}

// difference returns a clause that describes one difference between two JSON values, or "".
func difference(a, b []byte) string {
	x, err := parseTree(a)
	if err != nil {
		return ""
	}
	y, err := parseTree(b)
	if err != nil {
		return ""
	}
	left, right := make(map[pathID]field), make(map[pathID]field)
	x.leaves(path{}, left)
	y.leaves(path{}, right)
	both := maps.Clone(left)
	maps.Copy(both, right)
	maps.DeleteFunc(both, func(at pathID, f field) bool { return f.path.isRoot() || equalTrees(left[at].tree, right[at].tree) })
	if len(both) == 0 {
		return ""
	}
	at := slices.MinFunc(slices.Collect(maps.Values(both)), func(a, b field) int { return a.path.compare(b.path) }).path
	name, l, r := excerpt([]byte(at.text()), ""), left[at.id()].tree, right[at.id()].tree
	switch {
	case l == nil:
		return name + " is on the right side only"
	case r == nil:
		return name + " is on the left side only"
	}
	return fmt.Sprintf("%s is %s on the left and %s on the right", name, short(string(l.append(nil))), short(string(r.append(nil))))
}

// undoneChange returns a clause that says where result differs from the only side that has changed, or "".
func undoneChange(side, result value) string {
	merged := contentsOf(result.bytes)
	if merged != nil {
		// The result may have sorted an array, so a comparison by position could name the wrong field.
		if changed := changes(contentsOf(side.bytes), merged); len(changed) > 0 {
			return changed[0].String()
		}
		return difference(result.bytes, side.bytes)
	}
	const contextBytes = 12
	n := 0
	for n < min(len(side.bytes), len(result.bytes)) && side.bytes[n] == result.bytes[n] {
		n++
	}
	if n < contextBytes {
		return "" // the difference is easy to see
	}
	return fmt.Sprintf("the first difference is after %q", side.bytes[n-contextBytes:n])
}

// leaves adds each leaf to out. Here the elements of an array have their index as their name.
func (t *tree) leaves(at path, out map[pathID]field) {
	if len(t.children) == 0 {
		out[at.id()] = field{tree: t, path: at}
		return
	}
	for i, child := range t.children {
		name := strconv.Itoa(i)
		if t.kind == '{' {
			name = t.fields[i]
		}
		child.leaves(at.member(name), out)
	}
}
