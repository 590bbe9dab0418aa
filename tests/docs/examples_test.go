package docs

import (
	"regexp"
	"strings"
	"testing"
)

// example is a command from the documentation and its expected output.
type example struct {
	command string
	output  []string
}

// parseExamples returns the commands in a page's code blocks, which start with "$ ". Commands joined
// by && become separate examples, and the output belongs to the last one.
func parseExamples(page string) []example {
	var out []example
	code := false
	for line := range strings.Lines(page) {
		line = strings.TrimRight(line, "\r\n")
		command, isCommand := strings.CutPrefix(line, "$ ")
		switch {
		case strings.HasPrefix(line, "```"):
			code = !code
			if code {
				out = append(out, example{}) // absorbs lines before the block's first command
			}
		case !code:
		case isCommand:
			for part := range strings.SplitSeq(command, " && ") {
				out = append(out, example{command: part})
			}
		default:
			last := &out[len(out)-1]
			last.output = append(last.output, line)
		}
	}
	kept := out[:0]
	for _, e := range out {
		if e.command != "" {
			kept = append(kept, e)
		}
	}
	return kept
}

// variableOutput matches output that varies between runs, including all numbers.
var variableOutput = regexp.MustCompile(`(Mon|Tue|Wed|Thu|Fri|Sat|Sun), .* GMT` + // a date
	`|[0-9A-Za-z_-]{20,}` + // a context
	`|[0-9a-f]{8,}` + // a hash
	`|[0-9A-Za-z_]*[0-9][0-9A-Za-z_]*` +
	`|(/[\w. -]+)+/dynamo-data`)

// normalizeLine masks the variable parts of a line and collapses whitespace.
func normalizeLine(line string) string {
	return strings.Join(strings.Fields(variableOutput.ReplaceAllString(line, "#")), " ")
}

// missing returns the first expected line that is not in the actual output. It ignores order,
// because siblings are sorted by random actor IDs. "..." stands for omitted lines.
func (e example) missing(actual string) (string, bool) {
	have := make(map[string]int)
	for line := range strings.Lines(actual) {
		have[normalizeLine(line)]++
	}
	for _, line := range e.output {
		if line == "..." || strings.TrimSpace(line) == "" {
			continue
		}
		if have[normalizeLine(line)]--; have[normalizeLine(line)] < 0 {
			return line, true
		}
	}
	return "", false
}

func TestParseExamples(t *testing.T) {
	page := "Text\n$ not this\n```\nmake demo   # nor this\n```\n```console\n$ make x && run y\nNODE   URL\nn1     http://127.0.0.1:7101\n...\n$ curl z\nworld\n```\n"
	got := parseExamples(page)
	if len(got) != 3 || got[0].command != "make x" || got[1].command != "run y" || len(got[1].output) != 3 || got[2].command != "curl z" {
		t.Fatalf("got %q, want the commands make x, run y (3 lines of output) and curl z", got)
	}
	if line, lacks := got[1].missing("NODE URL\nn7  http://127.0.0.1:9\nmore\n"); lacks {
		t.Errorf("line %q did not match output with a different port", line)
	}
	if line, lacks := got[2].missing("word\n"); !lacks || line != "world" {
		t.Errorf("got missing line %q, want world", line)
	}
	if _, lacks := (example{output: []string{"a", "a"}}).missing("a\n"); !lacks {
		t.Error("one line of output matched two expected lines")
	}
}
