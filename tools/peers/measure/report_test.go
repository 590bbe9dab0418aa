package measure

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	results := []result{
		{Group: synced, Store: "dynamo", Rounds: []figures{{opsPerSecond: 1000, writeP99: 2500}, {opsPerSecond: 3000, writeP99: 3500}}},
		{Group: synced, Store: "etcd", Rounds: []figures{{opsPerSecond: 500}, nil}},
		{Group: buffered, Store: "redis", Rounds: []figures{{opsPerSecond: 8000}, {opsPerSecond: 9000}}},
		{Group: noStore, Store: "bare", Rounds: []figures{{opsPerSecond: 10000}, {opsPerSecond: 36000}}},
	}
	compare(results)
	var b strings.Builder
	err := table{perRound: opsPerSecond, columns: []column{
		{"ops/s", opsPerSecond, whole}, {"ratio", opsPerSecond, ratio}, {"p99", writeP99, millis},
	}}.write(&b, results)
	if err != nil {
		t.Fatal(err)
	}
	want := `
SYNCED    ops/s             ratio   p99  ops/s in round 1      2
dynamo     2000              1.00  3.00              1000   3000
etcd        500              0.50     -               500      -
UNSYNCED  ops/s             ratio   p99  ops/s in round 1      2
redis      8500              1.00     -              8000   9000
NO STORE  ops/s             ratio   p99  ops/s in round 1      2
bare      23000  11.0 (10.0-12.0)     -             10000  36000
`
	if got := "\n" + b.String(); got != want {
		t.Errorf("got table%swant%s", got, want)
	}
}
