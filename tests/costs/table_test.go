package costs

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// The columns of a table.
const (
	allocations = iota
	allocatedBytes
	peerCalls
	journalBytes
	pebbleCommits
	columns
)

var columnNames = [columns]string{"allocations", "allocated-bytes", "peer-calls", "journal-bytes", "pebble-commits"}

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
	counts counts
	// operations is the number that was measured. It is not committed.
	operations int
}

type table []row

func (t table) format() []byte {
	b := fmt.Appendf(nil, "%-16s", "load")
	for _, name := range columnNames {
		b = fmt.Appendf(b, "%17s", name)
	}
	for _, r := range t {
		b = fmt.Appendf(b, "\n%-16s", r.load)
		for _, count := range r.counts {
			b = fmt.Appendf(b, "%17.2f", count)
		}
	}
	return append(b, '\n')
}

func parseTable(b []byte) (t table, err error) {
	_, rows, _ := bytes.Cut(b, []byte("\n"))
	for line := range strings.Lines(string(rows)) {
		fields := strings.Fields(line)
		if len(fields) != 1+columns {
			return nil, fmt.Errorf("row %q must have a name and %d counts", line, columns)
		}
		r := row{load: fields[0]}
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
func (t table) exceeds(committed table) (excesses []string) {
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

func TestComparison(t *testing.T) {
	committed, err := parseTable(table{{load: "put", counts: counts{100, 1000, 2, 0, 0}}}.format())
	assert.OK(t, err)
	now := table{{load: "put", counts: counts{102.9, 1031, 1, 0.004, 0.1}}, {load: "new"}}
	want := []string{
		"put: allocated-bytes rose from 1000.00 to 1031.00",
		"put: pebble-commits rose from 0.00 to 0.10",
		"new is not in the table",
	}
	if got := now.exceeds(committed); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
