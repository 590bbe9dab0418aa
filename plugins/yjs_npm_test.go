package plugins_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

var yjsHistories = flag.Int("yjs", 0, "the number of random histories on which to compare yjs with the npm package")

// yjsComparison is two lists of updates that must give the same document in Yjs. If Want is nil, Yjs
// must only be able to load Got.
type yjsComparison struct {
	Name string   `json:"name"`
	Got  [][]byte `json:"got"`
	Want [][]byte `json:"want"`
}

// runYjs sends a request to testdata/yjs.mjs, and returns the histories that it prints.
func runYjs(t *testing.T, request map[string]any) (histories [][][]byte) {
	t.Helper()
	script, err := os.ReadFile("testdata/yjs.mjs")
	assert.OK(t, err)
	input, err := json.Marshal(request)
	assert.OK(t, err)
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "node", "--input-type=module", "-e", string(script))
	cmd.Dir, cmd.Stdin, cmd.Stderr = "../client/js", bytes.NewReader(input), &stderr // for its node_modules
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("node: %v\n%.8000s", err, &stderr)
	}
	assert.OK(t, json.Unmarshal(out, &histories))
	return histories
}

func TestYjsAgainstNPM(t *testing.T) {
	if *yjsHistories == 0 {
		t.Skip("needs the npm package yjs: run make bundles-check")
	}
	m := load(t, newRuntime(t), "yjs")
	seeds := make([]int, *yjsHistories)
	for i := range seeds {
		seeds[i] = i + 1
	}
	var compare []yjsComparison
	for i, updates := range runYjs(t, map[string]any{"seeds": seeds}) {
		name, random := fmt.Sprint("seed ", seeds[i]), rand.New(rand.NewPCG(uint64(seeds[i]), 0))
		must := func(merged []byte, err error) []byte {
			t.Helper()
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			return merged
		}
		all := must(mergeYjs(m, updates...))

		// Operations in any order give the same bytes, although the states in between have gaps.
		shuffled := slices.Clone(updates)
		random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		var stored []byte
		for _, update := range shuffled {
			stored = must(updateYjs(m, stored, update))
		}
		half := len(updates) / 2
		left, right := must(mergeYjs(m, shuffled[:half]...)), must(mergeYjs(m, shuffled[half:]...))
		if !bytes.Equal(stored, all) || !bytes.Equal(must(mergeYjs(m, right, left)), all) {
			t.Errorf("%s: the result depends on the order", name)
		}
		early := must(mergeYjs(m, updates[:half]...))
		compare = append(compare,
			yjsComparison{name, [][]byte{all}, updates},
			yjsComparison{name + ", first half", [][]byte{early}, updates[:half]},
			yjsComparison{name + ", client with the first half", append(slices.Clone(updates[:half]), all), updates},
			yjsComparison{name + ", values with gaps", [][]byte{left, right}, updates})

		for range 10 {
			damaged := slices.Clone(early)
			damaged[random.IntN(len(damaged))] ^= 1 << random.IntN(8)
			if merged, err := updateYjs(m, nil, damaged); err == nil {
				compare = append(compare, yjsComparison{Name: fmt.Sprintf("%s, damaged to %x", name, damaged), Got: [][]byte{merged}})
			} else if !refused(err) {
				t.Errorf("%s, damaged to %x: %v", name, damaged, err)
			}
		}
	}
	runYjs(t, map[string]any{"compare": compare})
}
