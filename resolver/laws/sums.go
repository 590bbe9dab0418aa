package laws

import (
	"fmt"
	"math/big"
	"strconv"
)

// maxSums limits the paths that findWrongSum tests.
const maxSums = 24

// findWrongSum describes a counter that goes wrong if both sides change it, or returns "". A field is a counter
// if the resolver adds up two increases of it.
func (c *checker) findWrongSum(bases []value) string {
	tested := make(map[pathID]bool)
	for _, v := range bases {
		for _, f := range fieldsOf(v.bytes) {
			if f.kind != '0' || isEditStamp(f.path) || tested[f.path.id()] || len(tested) == maxSums || c.ctx.Err() != nil {
				continue
			}
			tested[f.path.id()] = true
			if finding := c.testSum(v, f); finding != "" {
				return finding
			}
		}
	}
	return ""
}

func (c *checker) testSum(v value, f field) string {
	// sum merges three values for f. has reports whether the result has a number at that path which v lacks.
	sum := func(base, older, newer int) (has func(number string) bool, example string) {
		with := func(n int) value { return v.withField(f, &tree{kind: '0', text: strconv.Itoa(n)}) }
		result, err := c.mergeInOrder(with(base), with(older), with(newer))
		got, others := contentsOf(result.bytes).at(f.path), contentsOf(v.withField(f, nil).bytes).at(f.path)
		has = func(number string) bool {
			key := (&tree{kind: '0', text: number}).normalKey()
			return err == nil && got.has(key) && !others.has(key)
		}
		return has, threeWayExample(with(base), with(older), with(newer), result)
	}
	if has, _ := sum(50, 53, 55); !has("58") {
		return ""
	}
	has, example := sum(50, 10, 20)
	for _, bits := range []uint{8, 16, 32, 64} {
		wrapped := new(big.Int).Lsh(big.NewInt(1), bits)
		if has(wrapped.Sub(wrapped, big.NewInt(20)).String()) {
			return fmt.Sprintf(wrappedCounter+"\n%s%s", f.path, example,
				"Use a signed type, stop at zero, or return an error.")
		}
	}
	if has, example := sum(50, 53, 53); has("53") {
		return fmt.Sprintf(equalChangesLost+"\n%s%s", f.path, example,
			"Equal sides are still two changes, so do not return early if older equals newer.")
	}
	return ""
}
