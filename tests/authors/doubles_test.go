package authors

import (
	"fmt"
	"testing"
	"time"

	"dynamo/resolver/laws"
)

// A script writes each double in its shortest form. The check must not take that for damage.
func TestLongPrintsOfDoublesAreNoLoss(t *testing.T) {
	const (
		sum    = "return all({ n: older.n + newer.n - (base.n ?? 0) })"
		rename = "for (const doc of [base, older, newer]) if (doc.price) { doc.cost = doc.price; delete doc.price }; " + sum
		cents  = "for (const doc of [base, older, newer]) if (doc.price) { doc.cents = doc.price * 100; delete doc.price }; " + sum
	)
	r, code := newRuntime(t), engine(t)
	for _, body := range []string{sum, rename, cents} {
		s := load(t, r, code, script("", body, ""))
		for _, price := range []string{"19.989999999999998", "9.199999999999999", "1.998999999999999844e+01", "9.9999999999999992e+22"} {
			value := func(n int) string { return fmt.Sprintf(`{"n":%d,"price":%s}`, n, price) }
			s.expect("PUT of "+price, s.checkPut(value(1)), "")
			s.expect("merge of "+price, s.checkMerge(value(1), value(2), value(3)), "")
		}
	}
}

func TestUploadBesideLongPrintsOfDoubles(t *testing.T) {
	r, code := newRuntime(t), engine(t)
	stored := [][]byte{[]byte(`{"n":1,"price":19.989999999999998}`), []byte(`{"n":2,"price":1.000000000000000056e-01}`)}
	o := laws.Options{Budget: time.Hour, Rounds: 8, Verbatim: true}
	for _, source := range []string{
		script("", "return all({ n: older.n + newer.n - (base.n ?? 0) })", ""),
		"export const merge = (docs, { ancestor }) => mergeFields(docs, ancestor)",
	} {
		report := laws.CheckModule(t.Context(), load(t, r, code, source).module, "ks", nil, maxValueBytes, stored, o)
		if report.Violation != nil || !report.ThreeWay() {
			t.Errorf("%s: %s", source, report.Summary())
		}
	}
}
