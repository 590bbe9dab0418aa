package main

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"dynamo/internal/assert"
)

// TestCommandsInDocs compares the tables in docs/reference/commands.md with the actual commands and flags.
func TestCommandsInDocs(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/commands.md")
	assert.OK(t, err)
	commands, flags, _ := strings.Cut(string(page), "\n## Common flags\n")
	flag := regexp.MustCompile("`--([a-z0-9-]+)`")
	names := func(text string) []string {
		found := make(map[string]bool)
		for _, m := range flag.FindAllStringSubmatch(text, -1) {
			found[m[1]] = true
		}
		return slices.Sorted(maps.Keys(found))
	}

	root := newRoot()
	root.InitDefaultHelpCmd()
	lines := make(map[string]string)
	common := []string{"ca", "endpoint", "output", "token", "token-file"} // sorted
	for _, c := range visibleCommands(root) {
		var own []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" && !slices.Contains(common, f.Name) {
				own = append(own, f.Name)
			}
		})
		if !c.HasAvailableSubCommands() || c.Use != c.Name() {
			usage := strings.TrimPrefix(strings.TrimSuffix(c.UseLine(), " [flags]"), "dynamo ")
			lines[strings.ReplaceAll(usage, "|builtin:NAME", "")] = strings.Join(own, " ")
		}
	}
	for _, row := range regexp.MustCompile("(?m)^\\| `(.*?)` \\|.*\\| (.*?) \\|$").FindAllStringSubmatch(commands, -1) {
		usage := strings.ReplaceAll(row[1], `\|`, "|")
		want, exists := lines[usage]
		got := strings.Join(names(row[2]), " ")
		if !exists {
			t.Errorf("docs/reference/commands.md has %q, and there is no such command", usage)
		} else if got != want {
			t.Errorf("docs/reference/commands.md: the flags of %q are %q, not %q", usage, want, got)
		}
		delete(lines, usage)
	}
	for usage := range lines {
		t.Errorf("docs/reference/commands.md lacks the command %q", usage)
	}
	var explained strings.Builder
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]*) \|`).FindAllStringSubmatch(flags, -1) {
		explained.WriteString(row[1])
	}
	if got := names(explained.String()); !slices.Equal(got, common) {
		t.Errorf("docs/reference/commands.md explains the common flags %q, want %q", got, common)
	}
}
