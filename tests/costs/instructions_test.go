package costs

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

var callgrindPrefix = flag.String("callgrind", "", "print instructions instead; the value is callgrind's output file (see run.sh)")

// markForCallgrind makes callgrind write its counts to the next numbered file, and reset them.
//
//go:noinline
func markForCallgrind() {}

func printInstructions(t *testing.T, measured table) {
	fmt.Printf("%-16s%17s\n", "load", "instructions")
	for i, r := range measured {
		dump, err := os.ReadFile(fmt.Sprintf("%s.%d", *callgrindPrefix, 2*i+2)) // the odd files have the warm-ups
		assert.OK(t, err)
		fmt.Printf("%-16s%17d\n", r.load, sumInstructions(string(dump))/r.operations)
	}
}

// sumInstructions adds up an uncompressed callgrind file. It leaves out the harness, and also SHA-256, which
// is many times slower under valgrind because that hides the processor's SHA instructions.
func sumInstructions(dump string) (sum int) {
	var counted, isCall bool
	for line := range strings.Lines(dump) {
		if function, ok := strings.CutPrefix(line, "fn="); ok {
			counted = !strings.Contains(function, "sha256.block") && !strings.HasPrefix(function, "dynamo/tests/costs.")
		}
		// A cost line is a position and a count. After "calls=", it repeats the cost of the callee.
		if fields := strings.Fields(line); counted && !isCall && len(fields) == 2 && '0' <= line[0] && line[0] <= '9' {
			count, _ := strconv.Atoi(fields[1])
			sum += count
		}
		isCall = strings.HasPrefix(line, "calls=")
	}
	return sum
}

func TestSumInstructions(t *testing.T) {
	const dump = `summary: 1127
fn=dynamo/node/storage/store.put
10 3
cfn=crypto/internal/fips140/sha256.blockAVX2
calls=1 20
11 1000
12 4
fn=crypto/internal/fips140/sha256.blockAVX2
20 1000
fn=dynamo/tests/costs.measure
30 100
fn=runtime.memmove
40 20
`
	if got := sumInstructions(dump); got != 27 {
		t.Errorf("got %d instructions, want 27", got)
	}
}
