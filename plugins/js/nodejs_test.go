package js_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// show is a function that evaluates an expression, and describes its result or the class of its error.
const show = `expression => {
	const text = v => Object.is(v, -0) ? '-0' : typeof v === 'bigint' ? v + 'n' : String(v)
	const visible = (_, v) => ['number', 'bigint', 'undefined'].includes(typeof v) ? '<' + text(v) + '>' : v
	const evaluate = new Function('"use strict"; return ' + expression)
	try {
		const result = evaluate()
		return ['object', 'string'].includes(typeof result) ? JSON.stringify(result, visible) : text(result)
	} catch (e) {
		return e.name
	}
}`

// resultsOfBoth evaluates expressions in the engine, and in Node.js with the time zone UTC.
func resultsOfBoth(t *testing.T, expressions []string) (engine, node []string) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs Node.js")
	}
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("SKIPPED: needs Node.js")
	}
	list, err := json.Marshal(expressions)
	assert.OK(t, err)
	program := fmt.Sprintf("%s.map(%s)", list, show)

	got, err := evaluator(t, newRuntime(t))(program)
	assert.OK(t, err)
	assert.OK(t, json.Unmarshal([]byte(got), &engine))

	cmd := exec.CommandContext(t.Context(), "node")
	cmd.Stdin = strings.NewReader("console.log(JSON.stringify(" + program + "))")
	cmd.Stderr = t.Output()
	cmd.Env = append(os.Environ(), "TZ=UTC", "LC_ALL=en_US.UTF-8")
	out, err := cmd.Output()
	assert.OK(t, err)
	assert.OK(t, json.Unmarshal(out, &node))
	return engine, node
}

func TestSameResultsAsNodeJS(t *testing.T) {
	table, err := os.ReadFile("testdata/expressions.txt")
	assert.OK(t, err)
	expressions := regexp.MustCompile(`(?m)^[^#\n].*`).FindAllString(string(table), -1)
	for text := range writtenTimes() {
		expressions = append(expressions, fmt.Sprintf("new Date(%q)", text))
	}
	// A method of console that is missing would fail a merge.
	for name := range strings.FieldsSeq(`assert clear count countReset debug dir dirxml error group groupCollapsed groupEnd
		info log profile profileEnd table time timeEnd timeLog timeStamp trace warn`) {
		expressions = append(expressions, "typeof console."+name)
	}
	engine, node := resultsOfBoth(t, expressions)
	for i, expression := range expressions {
		if engine[i] != node[i] {
			t.Errorf("%s\n script  %s\n Node.js %s", expression, engine[i], node[i])
		}
	}
}

// Each row of the manual's table must have the script's result, and Node.js must have another.
func TestDocumentedDifferencesFromNodeJS(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/functions.md")
	assert.OK(t, err)
	_, section, _ := strings.Cut(string(page), "### Differences from Node.js")
	section, _, _ = strings.Cut(section, "\n#")
	var expressions, documented []string
	for _, row := range regexp.MustCompile("(?m)^\\|.*\\| `(.*)` \\| `(.*)` \\|$").FindAllStringSubmatch(section, -1) {
		expressions = append(expressions, row[1])
		documented = append(documented, row[2])
	}
	const headerLines = 2
	if len(expressions) != strings.Count(section, "\n|")-headerLines {
		t.Fatalf("only %d rows of the table have an example and a result", len(expressions))
	}
	engine, node := resultsOfBoth(t, expressions)
	for i, expression := range expressions {
		if engine[i] != documented[i] || engine[i] == node[i] {
			t.Errorf("%s\n manual  %s\n script  %s\n Node.js %s", expression, documented[i], engine[i], node[i])
		}
	}
}
