package bulk

import (
	"fmt"
	"testing"

	"dynamo/cmd/dynamo/internal/clustertest"
)

func TestDifferentRecordsOfOneKey(t *testing.T) {
	const (
		put, other = `{"key":"a","value_base64":"eA=="}` + "\n", `{"key":"b","value_base64":"eQ=="}` + "\n"
		refusal    = `line 3: key "a" has a different record on line 1`
	)
	checkSources(t, []sourceCase{
		{file: "id,n\na,1\na,2\na,1\n", want: `a={"id":"a","n":1} a={"id":"a","n":1}`, message: `line 3: key "a" has a different record on line 2`},
		{file: "{\"id\":\"a\"}\n\n{\"id\":\"a\",\"n\":1}", want: `a={"id":"a"}`, message: refusal},
		{file: put + other + put, o: withoutKey(), want: "a=x b=y a=x"},
		{file: put + other + `{"op":"delete","key":"a"}`, o: withoutKey(), want: "a=x b=y", message: refusal},
		{file: put + other + `{"key":"a","value_base64":"eA==","ttl":5}`, o: withoutKey(), want: "a=x b=y", message: refusal},
		{file: put + other + `{"key":"a","value_base64":"eA==","meta":{"by":"ann"}}`, o: withoutKey(), want: "a=x b=y", message: refusal},
	})
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		siblings := put + `{"key":"a","value_base64":"eQ=="}` + "\n" + other + other
		if s := importText(t, c.Retrying(nil), "ks", siblings); s.Counts != (Counts{Written: 1, Refused: 1}) {
			t.Errorf("siblings under lww: %s", s)
		}
		c.Expect("ks", map[string]string{"b": "y"})
	})
}

func TestSeenKeys(t *testing.T) {
	const keys = 4096
	seen := newSeenKeys()
	for round, value := range []string{"a", "b", "a"} {
		for i := range keys {
			line, isSame := seen.add(Record{Key: fmt.Sprint(i), Values: []Value{{Bytes: []byte(value)}}, Line: round*keys + i + 1})
			if line != min(round, 1)*(i+1) || isSame != (round == 2) {
				t.Fatalf("round %d, key %d: got line %d and %t", round, i, line, isSame)
			}
		}
	}
}
