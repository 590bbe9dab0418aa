package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// example is a command from the documentation and its expected output.
type example struct {
	command string
	output  []string
	// exact makes numbers count, and rejects standard output that is not documented.
	exact bool
}

// fails reports whether the documented output ends with an error message of the CLI.
func (e example) fails() bool {
	if len(e.output) == 0 {
		return false
	}
	last := e.output[len(e.output)-1]
	return strings.HasPrefix(last, "dynamo: ") && !strings.HasPrefix(last, "dynamo: done: ")
}

// launchesCluster reports whether the command runs until it is interrupted.
func (e example) launchesCluster() bool {
	return strings.HasPrefix(strings.TrimPrefix(e.command, "bin/"), "dynamo up")
}

// startsApplication reports whether the command is a web server, which also runs until it is interrupted.
func (e example) startsApplication() bool { return slices.Equal(e.output, []string{"listening"}) }

// savedFile matches a file that a page asks its reader to save: the name and the content.
var savedFile = regexp.MustCompile("(?s)Save this as `([^`]+)`:\n\n```[a-z]+\n(.*?\n)```\n")

// pagePart is a run of commands, and the file that the reader saves after them, if any.
type pagePart struct {
	examples      []example
	file, content string
}

// splitAtFiles keeps the order of a page's commands and files, because a file may go into a directory
// that a command has created.
func splitAtFiles(page string) []pagePart {
	var parts []pagePart
	files := savedFile.FindAllStringSubmatch(page, -1)
	for i, text := range savedFile.Split(page, -1) {
		part := pagePart{examples: parseExamples(text)}
		if i < len(files) {
			part.file, part.content = files[i][1], files[i][2]
		}
		parts = append(parts, part)
	}
	return parts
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
	`|[0-9A-Za-z_]*[0-9][0-9A-Za-z_]*(-dev)?` + // a number, or a part of a release
	`|(/[\w. -]+)+/dynamo-data`)

// timestamp matches HTTP dates and RFC 3339 times, the only variable output of an exact example.
var timestamp = regexp.MustCompile(`(Mon|Tue|Wed|Thu|Fri|Sat|Sun), .* GMT|\d{4}-\d\d-\d\dT[\d:.]+Z`)

// normalizeLine masks the variable parts of a line and collapses whitespace.
func (e example) normalizeLine(line string) string {
	variable := variableOutput
	if e.exact {
		variable = timestamp
	}
	return strings.Join(strings.Fields(variable.ReplaceAllString(line, "#")), " ")
}

// missing returns the first expected line that is not in the actual output. It ignores order,
// because siblings are sorted by random actor IDs. "..." stands for omitted lines.
func (e example) missing(actual string) (string, bool) {
	have := make(map[string]int)
	for line := range strings.Lines(actual) {
		have[e.normalizeLine(line)]++
	}
	for _, line := range e.output {
		if line == "..." || strings.TrimSpace(line) == "" {
			continue
		}
		have[e.normalizeLine(line)]--
		if have[e.normalizeLine(line)] < 0 {
			return line, true
		}
	}
	return "", false
}

// undocumented returns the first line of stdout that an exact example does not show. An example
// without output, or with "...", may leave lines out.
func (e example) undocumented(stdout string) (string, bool) {
	if !e.exact || len(e.output) == 0 || slices.Contains(e.output, "...") {
		return "", false
	}
	return example{output: strings.Split(stdout, "\n"), exact: true}.missing(strings.Join(e.output, "\n"))
}

func TestExactExamples(t *testing.T) {
	e := example{output: []string{"2026-12-26T04:01:21.538Z  3 sold"}, exact: true}
	if line, lacks := e.missing("2027-01-02T00:00:00Z 3 sold\n"); lacks {
		t.Errorf("line %q did not match output with a different time", line)
	}
	if _, lacks := e.missing("2026-12-26T04:01:21.538Z  4 sold\n"); !lacks {
		t.Error("output with a different number matched")
	}
	const longer = "2027-01-02T00:00:00Z 3 sold\n1 lost\n"
	if line, _ := e.undocumented(longer); line != "1 lost" {
		t.Errorf("got undocumented line %q, want 1 lost", line)
	}
	e.output = append(e.output, "...")
	if line, found := e.undocumented(longer); found {
		t.Errorf("line %q was not covered by ...", line)
	}
}

func TestParseExamples(t *testing.T) {
	page := "Text\n$ not this\n```\nmake demo   # nor this\n```\n```console\n$ make x && run y\nNODE   URL\nn1     http://127.0.0.1:7101\n...\n$ curl z\nworld\n```\n"
	got := parseExamples(page)
	if len(got) != 3 || got[0].command != "make x" || got[1].command != "run y" || len(got[1].output) != 3 || got[2].command != "curl z" {
		t.Fatalf("got %+v, want the commands make x, run y (3 lines of output) and curl z", got)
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

// TestKeyspacesInDocs checks that no two pages create the same keyspace. A reader who follows both
// with one cluster would get "already exists", or the resolver of the other page.
func TestKeyspacesInDocs(t *testing.T) {
	create := regexp.MustCompile(`(?m)^(?:\$ )?dynamo keyspace create ([a-z][a-z0-9_-]*)`)
	createdBy := make(map[string]string)
	walk(t, ".md", func(page string) {
		for _, m := range create.FindAllStringSubmatch(read(t, page), -1) {
			keyspace := m[1]
			if other, found := createdBy[keyspace]; found && other != page {
				t.Errorf("%s and %s both create the keyspace %s", other, page, keyspace)
			}
			createdBy[keyspace] = page
		}
	})
	if len(createdBy) < 10 {
		t.Errorf("found %d keyspaces, want at least 10", len(createdBy))
	}
}
