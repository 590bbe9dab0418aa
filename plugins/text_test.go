package plugins_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

var textCases = flag.Int("text.cases", 100, "number of merges of each kind to compare with git merge-file")

// mergeText merges plain text with the one-word rules file "text".
func mergeText(t *testing.T, m *resolver.Module, o, a, b string) (merged string, ok bool) {
	t.Helper()
	in := []resolver.Sibling{{Value: []byte(o), Ancestor: true}, {Value: []byte(a)}, {Value: []byte(b)}}
	resp, _, err := m.Merge(t.Context(), resolver.Request{Siblings: in}, 0)
	switch {
	case refused(err) && strings.Contains(err.Error(), "both sides edited"):
		return "", false
	case err != nil:
		t.Fatalf("merge(%.200q; %.200q, %.200q): %v", o, a, b, err)
	case resp.Status == resolver.StatusSelect:
		return string(in[resp.Index].Value), true
	}
	return string(resp.Payload), true
}

func gitMergeFile(t *testing.T, dir, o, a, b string) (merged string, ok bool) {
	t.Helper()
	for name, text := range map[string]string{"o": o, "a": a, "b": b} {
		assert.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "git", "merge-file", "-p", "a", "o", "b")
	cmd.Dir, cmd.Env = dir, []string{"GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.Output()
	if conflicts := cmd.ProcessState.ExitCode(); conflicts > 0 && conflicts < 128 {
		return "", false
	} else if err != nil {
		t.Fatal(err)
	}
	return string(out), true
}

// editLines inserts, deletes, replaces or moves lines in n places.
func editLines(rng *rand.Rand, lines []string, n int, newLine func() string) []string {
	lines = slices.Clone(lines)
	for range n {
		from := rng.IntN(len(lines) + 1)
		to := min(from+rng.IntN(4), len(lines))
		removed := slices.Clone(lines[from:to])
		lines = slices.Delete(lines, from, to)
		if rng.IntN(8) == 0 {
			lines = slices.Insert(lines, rng.IntN(len(lines)+1), removed...)
			continue
		}
		for range rng.IntN(4) {
			lines = slices.Insert(lines, from, newLine())
		}
	}
	return lines
}

func TestTextAgreesWithGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil || testing.Short() {
		t.Skip("needs git, and is slow")
	}
	m, dir := loadAny(t, newRuntime(t), `"text"`), t.TempDir()
	// Repeated lines make a diff ambiguous.
	for _, repeatedPercent := range []int{0, 30, 100} {
		rng := rand.New(rand.NewPCG(1, uint64(repeatedPercent)))
		newLine := func() string {
			if rng.IntN(100) < repeatedPercent {
				return []string{"\n", "\n", "}\n", "é\r\n"}[rng.IntN(4)]
			}
			return fmt.Sprintln("line", rng.Uint32())
		}
		join := func(lines []string) string {
			if rng.IntN(8) == 0 {
				return strings.TrimSuffix(strings.Join(lines, ""), "\n")
			}
			return strings.Join(lines, "")
		}
		clean := 0
		for range *textCases {
			base := make([]string, rng.IntN(60))
			for i := range base {
				base[i] = newLine()
			}
			shared := editLines(rng, base, rng.IntN(2), newLine)
			side := func() string { return join(editLines(rng, shared, 1+rng.IntN(3), newLine)) }
			o, a, b := join(base), side(), side()
			want, wantOK := gitMergeFile(t, dir, o, a, b)
			for _, in := range [][2]string{{a, b}, {b, a}} {
				if got, ok := mergeText(t, m, o, in[0], in[1]); got != want || ok != wantOK {
					t.Errorf("merged = %v, by git = %v: merge(%q; %q, %q) = %q, want %q", ok, wantOK, o, in[0], in[1], got, want)
				}
			}
			clean += boolToInt(wantOK)
		}
		t.Logf("%d%% repeated lines: %d of %d merged without a conflict", repeatedPercent, clean, *textCases)
		if clean < *textCases/5 || clean > *textCases*4/5 {
			t.Error("the generated edits should have both outcomes")
		}
	}
}

func TestLargeText(t *testing.T) {
	var text strings.Builder
	for i := 0; text.Len() < mib; i++ {
		fmt.Fprintf(&text, "this is paragraph %d of the text\n\n", i)
	}
	left, right := strings.NewReplacer("00 of", "00 in"), strings.NewReplacer("50 of", "50 from")
	o := text.String()
	got, _ := mergeText(t, loadAny(t, newRuntime(t), `"text"`), o, left.Replace(o), right.Replace(o))
	if got != left.Replace(right.Replace(o)) {
		t.Errorf("got %d bytes: %.80q", len(got), got)
	}
}
