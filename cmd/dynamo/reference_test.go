package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dynamo/cmd/dynamo/internal/manpage"
	"dynamo/internal/assert"
	"dynamo/internal/refpage"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the page of TestReference")

func TestReference(t *testing.T) {
	root := newRoot()
	root.InitDefaultHelpCmd()
	common := &cobra.Command{}
	new(remote).register(common)

	var index, sections strings.Builder
	for _, g := range append(root.Groups(), &cobra.Group{Title: "Other commands:"}) {
		index.WriteString("\n" + refpage.Header(strings.TrimSuffix(g.Title, ":"), "purpose"))
		for _, top := range root.Commands() {
			if top.Hidden || top.GroupID != g.ID {
				continue
			}
			for _, c := range visibleCommands(top) {
				if c.HasAvailableSubCommands() && c.Use == c.Name() {
					continue // it only groups other commands
				}
				link := fmt.Sprintf("[`%s`](#%s)", strings.TrimPrefix(c.CommandPath(), "dynamo "), manpage.Name(c))
				index.WriteString(refpage.Row(link, refpage.Text(c.Short)))
				sections.WriteString(renderCommand(c, common))
			}
		}
	}
	assert.OK(t, refpage.Check("../../docs/reference/commands.md", map[string]string{
		"index":        index.String(),
		"common flags": renderFlags(visibleFlags(common)),
		"commands":     sections.String(),
	}, *rewrite))
}

// TestFlagsAreExplained rejects a help text of a flag that is missing or only a word.
func TestFlagsAreExplained(t *testing.T) {
	for _, c := range visibleCommands(newRoot()) {
		for _, f := range visibleFlags(c) {
			if len(strings.Fields(f.Usage)) < 2 {
				t.Errorf("%s --%s: the help %q must say what the flag does", c.CommandPath(), f.Name, f.Usage)
			}
		}
	}
}

func visibleFlags(c *cobra.Command) []*pflag.Flag {
	var flags []*pflag.Flag
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			flags = append(flags, f)
		}
	})
	return flags
}

// renderCommand returns the section of a command. It does not explain the flags that common has too.
func renderCommand(c, common *cobra.Command) string {
	paragraphs := []string{
		"### " + c.CommandPath(),
		"`" + strings.TrimSuffix(c.UseLine(), " [flags]") + "`",
		refpage.Text(c.Short) + ".",
	}
	if len(c.Aliases) > 0 {
		paragraphs[2] += " Also named `" + strings.Join(c.Aliases, "` and `") + "`."
	}
	paragraphs = append(paragraphs, renderLong(c.Long)...)
	var own []*pflag.Flag
	var shared []string
	for _, f := range visibleFlags(c) {
		if other := common.Flags().Lookup(f.Name); other != nil && other.Usage == f.Usage {
			shared = append(shared, "`--"+f.Name+"`")
		} else {
			own = append(own, f)
		}
	}
	if len(own) > 0 {
		paragraphs = append(paragraphs, strings.TrimSpace(renderFlags(own)))
	}
	switch {
	case len(shared) == len(visibleFlags(common)):
		paragraphs = append(paragraphs, "It takes the [common flags](#common-flags).")
	case len(shared) > 0:
		paragraphs = append(paragraphs, "Of the [common flags](#common-flags), it takes "+strings.Join(shared, ", ")+".")
	}
	return strings.Join(paragraphs, "\n\n") + "\n\n"
}

// renderLong returns the paragraphs of a long help text. Indented lines become code blocks.
func renderLong(long string) []string {
	var paragraphs []string
	for paragraph := range strings.SplitSeq(strings.Trim(long, "\n"), "\n\n") {
		lines := strings.Split(paragraph, "\n")
		for len(lines) > 0 {
			isCode := strings.HasPrefix(lines[0], "  ")
			n := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "  ") != isCode })
			if n < 0 {
				n = len(lines)
			}
			text := strings.Join(lines[:n], "\n")
			if isCode {
				paragraphs = append(paragraphs, "```"+strings.ReplaceAll("\n"+text, "\n  ", "\n")+"\n```")
			} else if text != "" {
				paragraphs = append(paragraphs, refpage.Text(text))
			}
			lines = lines[n:]
		}
	}
	return paragraphs
}

func renderFlags(flags []*pflag.Flag) string {
	var table strings.Builder
	table.WriteString(refpage.Header("flag", "meaning"))
	for _, f := range flags {
		name, usage := manpage.Flag(f)
		table.WriteString(refpage.Row("`"+name+"`", refpage.Text(usage)))
	}
	return table.String()
}
