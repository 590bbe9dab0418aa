// Package refpage keeps the generated parts of the pages in docs/reference equal to the code.
//
// A page is written by hand, except for its blocks:
//
//	<!-- begin NAME: written by make reference -->
//	...
//	<!-- end NAME -->
//
// The package that owns the facts renders the blocks in a test named TestReference, and passes them to
// [Check]. "make reference" runs these tests with -rewrite.
package refpage

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Check returns an error if the blocks of the page at path differ from the given ones, which are keyed by
// name. If rewrite is true, it updates the page instead.
func Check(path string, blocks map[string]string, rewrite bool) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	want, err := fill(string(page), blocks)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	case want == string(page):
		return nil
	case rewrite:
		return os.WriteFile(path, []byte(want), 0o644)
	}
	return fmt.Errorf(`%s differs from the code: edit the text in the code, and run "make reference"`, path)
}

// fill replaces the contents of all blocks of a page.
func fill(page string, blocks map[string]string) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(blocks)) {
		begin, end := "<!-- begin "+name+": written by make reference -->", "<!-- end "+name+" -->"
		before, rest, _ := strings.Cut(page, begin)
		_, after, found := strings.Cut(rest, end)
		if !found {
			return "", fmt.Errorf("the lines %q and %q are missing", begin, end)
		}
		page = before + begin + "\n\n" + strings.TrimSpace(blocks[name]) + "\n\n" + end + after
	}
	if n := strings.Count(page, ": written by make reference -->"); n != len(blocks) {
		return "", fmt.Errorf("the page has %d blocks, but the code renders %d", n, len(blocks))
	}
	return page, nil
}

// Text converts plain text to Markdown. Flags, environment variables, headers, and names with an
// underscore become code.
func Text(plain string) string {
	const code = `--[a-z][a-z0-9-]*(?:=\w+)?|\$\w+|\bX-Dynamo-\w+|\b[A-Za-z0-9]+(?:_[A-Za-z0-9]+)+\b`
	const special = "[*<\\\\`]"
	return regexp.MustCompile(code+"|"+special).ReplaceAllStringFunc(plain, func(match string) string {
		if len(match) == 1 {
			return `\` + match
		}
		return "`" + match + "`"
	})
}

// Header returns the first two lines of a table.
func Header(columns ...string) string {
	return Row(columns...) + Row(slices.Repeat([]string{"---"}, len(columns))...)
}

// Row returns a line of a table. The cells are Markdown.
func Row(cells ...string) string {
	var b strings.Builder
	for _, cell := range cells {
		b.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
	}
	return b.String() + "|\n"
}
