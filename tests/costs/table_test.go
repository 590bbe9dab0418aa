package costs

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// The columns of the table of requests.
const (
	allocations = iota
	allocatedBytes
	peerCalls
	journalBytes
	pebbleCommits
	columns
)

var columnNames = []string{"allocations", "allocated-bytes", "peer-calls", "journal-bytes", "pebble-commits"}

const (
	// tolerance is the share by which a count may exceed the committed one.
	tolerance = 0.03
	// precision is that of the committed counts.
	precision = 0.01
)

// counts are sums over all nodes.
type counts [columns]float64

// row has the costs of one operation of a load.
type row struct {
	load   string
	counts []float64
	// operations is the number that was measured. It is not committed.
	operations int
}

type table []row

func (t table) format(columnNames []string) []byte {
	width := 16
	for _, r := range t {
		width = max(width, len(r.load))
	}
	b := fmt.Appendf(nil, "%-*s", width, "load")
	for _, name := range columnNames {
		b = fmt.Appendf(b, "%17s", name)
	}
	for _, r := range t {
		b = fmt.Appendf(b, "\n%-*s", width, r.load)
		for _, count := range r.counts {
			b = fmt.Appendf(b, "%17.2f", count)
		}
	}
	return append(b, '\n')
}

func parseTable(b []byte, columns int) (t table, err error) {
	_, rows, _ := bytes.Cut(b, []byte("\n"))
	for line := range strings.Lines(string(rows)) {
		fields := strings.Fields(line)
		if len(fields) != 1+columns {
			return nil, fmt.Errorf("row %q must have a name and %d counts", line, columns)
		}
		r := row{load: fields[0], counts: make([]float64, columns)}
		for i := range r.counts {
			if r.counts[i], err = strconv.ParseFloat(fields[1+i], 64); err != nil {
				return nil, err
			}
		}
		t = append(t, r)
	}
	return t, nil
}

// exceeds describes each count of t that is too far above the committed one.
func (t table) exceeds(committed table, columnNames []string) (excesses []string) {
	for _, r := range t {
		i := slices.IndexFunc(committed, func(c row) bool { return c.load == r.load })
		if i < 0 {
			excesses = append(excesses, r.load+" is not in the table")
			continue
		}
		for column, was := range committed[i].counts {
			if now := r.counts[column]; now > was*(1+tolerance)+precision {
				excesses = append(excesses, fmt.Sprintf("%s: %s rose from %.2f to %.2f", r.load, columnNames[column], was, now))
			}
		}
	}
	return excesses
}

// checkTable compares a table with the committed one, or replaces that under -update.
func checkTable(t *testing.T, path string, got table, columnNames []string) {
	if *update {
		assert.OK(t, os.WriteFile(path, got.format(columnNames), 0o644))
		return
	}
	committed, err := os.ReadFile(path)
	assert.OK(t, err)
	want, err := parseTable(committed, len(columnNames))
	assert.OK(t, err)
	for _, excess := range got.exceeds(want, columnNames) {
		t.Errorf(`%s; if that is intended, run "make costs ARGS=-update"`, excess)
	}
}

func TestComparison(t *testing.T) {
	committed, err := parseTable(table{{load: "put", counts: []float64{100, 1000, 2, 0, 0}}}.format(columnNames), columns)
	assert.OK(t, err)
	now := table{{load: "put", counts: []float64{102.9, 1031, 1, 0.004, 0.1}}, {load: "new"}}
	want := []string{
		"put: allocated-bytes rose from 1000.00 to 1031.00",
		"put: pebble-commits rose from 0.00 to 0.10",
		"new is not in the table",
	}
	if got := now.exceeds(committed, columnNames); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
