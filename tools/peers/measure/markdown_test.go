package measure

import (
	"bytes"
	"encoding/xml"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func writeFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func readFile(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// savedRun returns a file with the JSON output of a run of two rounds.
func savedRun(t *testing.T, keys int, results ...result) string {
	r := report{Settings: settings{Rounds: 2, Duration: time.Second, Clients: keys / 1000, ValueBytes: 1024, Keys: keys}, Versions: map[string]string{"etcd": "etcd Version: 3.6.17"}, Results: results}
	var b bytes.Buffer
	if err := r.writeJSON(&b); err != nil {
		t.Fatal(err)
	}
	return writeFile(t, b.String())
}

func TestDocsFromSavedRuns(t *testing.T) {
	rates := func(mode, store string, first, second float64) result {
		return result{Mode: mode, Group: synced, Store: store, Rounds: []figures{{opsPerSecond: first}, {opsPerSecond: second}}}
	}
	older := savedRun(t, 2000, rates("mixed", "dynamo", 1, 1), rates("mixed", "redis-always", 1, 1), rates("counter", "dynamo", 5000, 7000), rates("counter", "etcd", 100, 100),
		result{Mode: "counter", Group: synced, Store: "nats-sync", Rounds: []figures{{opsPerSecond: 777}, nil}})
	newer := savedRun(t, 20000, rates("mixed", "dynamo", 6000, 9000),
		result{Mode: "mixed", Group: synced, Store: "etcd", Rounds: []figures{{opsPerSecond: 3000, readP99: 2500}, {opsPerSecond: 3000, failedRequests: 2}}})
	page, svg := writeFile(t, "before\n"+beginMark+"old\n"+endMark+"after\n"), writeFile(t, "")
	var out strings.Builder
	if err := run(t.Context(), []string{"-from", older + "," + newer, "-o", "markdown", "-page", page, "-chart", svg}, nil, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	want := `### etcd 3.6

| | dynamo | etcd 3.6 | dynamo ÷ etcd 3.6 |
| --- | --- | --- | --- |
| half reads, 20,000 keys | 7,500/s | 3,000/s | 2.50 (2.00–3.00) |
| increments of one counter | 6,000/s | 100/s | 60.0 (50.0–70.0) |
| p99 of reads, half reads | | 2.5 ms | |

### NATS

| | dynamo | NATS | dynamo ÷ NATS |
| --- | --- | --- | --- |
| increments of one counter | 6,000/s | failed | |

- Medians of 2 × 1 s, with 20 clients and values of 1,024 bytes.
- *increments of one counter:* Medians of 2 × 1 s, with 2 clients and values of 1,024 bytes.

` + "Failed requests of `etcd` in `mixed`: 2.\n"
	if out.String() != want {
		t.Errorf("got tables\n%swant\n%s", out.String(), want)
	}
	if got := readFile(t, page); got != "before\n"+beginMark+"\n"+want+"\n"+endMark+"after\n" {
		t.Errorf("got page\n%s", got)
	}

	var drawn struct {
		Panels []struct {
			Texts []string `xml:"text"`
			Bars  []struct {
				Width float64 `xml:"width,attr"`
			} `xml:"rect"`
		} `xml:"g"`
	}
	if err := xml.Unmarshal([]byte(readFile(t, svg)), &drawn); err != nil || len(drawn.Panels) != 2 {
		t.Fatalf("chart = %+v, %v; want two panels", drawn, err)
	}
	if got := strings.Join(drawn.Panels[1].Texts, "|"); got != "Increments of one counter|dynamo|6,000|etcd|100|NATS|failed" {
		t.Errorf("texts of the second panel = %s", got)
	}
	if bars := drawn.Panels[0].Bars; len(bars) != 2 || bars[0].Width != 83.3 || bars[1].Width != 33.3 {
		t.Errorf("bars of the first panel = %v, want 7,500 and 3,000 in percent of 9,000", bars)
	}
}

// The median of the ratios in these rounds is 1.5, which a reader could not derive from the table.
func TestRatioIsTheQuotientOfThePrintedRates(t *testing.T) {
	results := []result{
		{Store: "dynamo", Rounds: []figures{{opsPerSecond: 900}, {opsPerSecond: 1200}, {opsPerSecond: 1500}}},
		{Store: "etcd", Rounds: []figures{{opsPerSecond: 1000}, {opsPerSecond: 800}, {opsPerSecond: 1000}}},
	}
	compare(results)
	got := line{metric: opsPerSecond}.ratioCell(results[0], results[1])
	if want := "1.20 (0.90–1.50)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLargeRunsOfDifferentPairsKeepTheirLines(t *testing.T) {
	pair := func(other string, base, rate float64) report {
		r := report{Settings: settings{Rounds: 1, LargeKeys: 1000, LargeTogether: true}, Results: []result{
			{Mode: cachedMode, Group: synced, Store: "dynamo", Rounds: []figures{{opsPerSecond: base}}},
			{Mode: cachedMode, Group: synced, Store: other, Rounds: []figures{{opsPerSecond: rate}}},
		}}
		compare(r.Results)
		return r
	}
	got := markdown([]report{pair("etcd", 1, 1), pair("etcd", 600, 300), pair("nats-sync", 400, 500)})
	for _, want := range []string{
		"dynamo ÷ etcd |\n| --- | --- | --- | --- |\n| half reads, 1,000 keys | 600/s | 300/s | 2.00 |\n\n",
		"dynamo ÷ NATS |\n| --- | --- | --- | --- |\n| half reads, 1,000 keys | 400/s | 500/s | 0.80 |\n\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%swant it to contain\n%s", got, want)
		}
	}
}

func TestBadSavedRunsAndPages(t *testing.T) {
	good := savedRun(t, 1000, result{Mode: "mixed", Group: synced, Store: "dynamo", Rounds: []figures{{opsPerSecond: 1}, {opsPerSecond: 1}}})
	for _, args := range [][]string{
		{"-from", writeFile(t, "go build\n{}")},
		{"-from", writeFile(t, "{}")},
		{"-from", savedRun(t, 1000, result{Mode: "mixed"})},
		{"-from", good, "-page", writeFile(t, endMark+beginMark)},
	} {
		if err := run(t.Context(), args, nil, io.Discard, io.Discard); err == nil {
			t.Errorf("run(%q) succeeded", args)
		}
	}
}

func TestSavedInterruptedRunLeavesThePageUnchanged(t *testing.T) {
	saved := writeFile(t, `{"interrupted": true, "settings": {"rounds": 2}, "results": [
		{"mode": "mixed", "group": "synced", "store": "dynamo", "rounds": [{"ops_per_second": 1}, null]}]}`)
	page := writeFile(t, beginMark+endMark)
	var table strings.Builder
	err := run(t.Context(), []string{"-from", saved, "-page", page}, nil, &table, io.Discard)
	if !strings.Contains(table.String(), "INTERRUPTED") {
		t.Errorf("the table does not mention the interruption:\n%s", &table)
	}
	if err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("run = %v, want an error about the interruption", err)
	}
	if got := readFile(t, page); got != beginMark+endMark {
		t.Errorf("the page has changed to\n%s", got)
	}
}

const benchmarksPage = "../../../docs/reference/benchmarks.md"

func TestBenchmarksPageHasItsMarks(t *testing.T) {
	if _, err := replaceTables(readFile(t, benchmarksPage), ""); err != nil {
		t.Error(err)
	}
}
