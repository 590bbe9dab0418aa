package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// newManual returns the hidden command that generates manual pages from the help texts. The packages
// and "make install" use it.
func newManual() *cobra.Command {
	var date string
	c := &cobra.Command{
		Use: "internal-manual DIR", Hidden: true, Short: "Write the manual pages into a directory",
		Long: "  dynamo internal-manual --date 2026-01-31 man1", Args: usageArgs(cobra.ExactArgs(1)),
		RunE: func(c *cobra.Command, args []string) error {
			day, err := time.Parse(time.DateOnly, date)
			if err != nil {
				return usageError{errors.New("internal-manual needs --date, like 2026-01-31")}
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			for _, cmd := range visibleCommands(c.Root()) {
				name := filepath.Join(args[0], pageName(cmd)+".1")
				if err := os.WriteFile(name, []byte(manualPage(cmd, day)), 0o644); err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().StringVar(&date, "date", "", "date on the pages")
	return c
}

// visibleCommands returns c and all its descendants that are not hidden.
func visibleCommands(c *cobra.Command) []*cobra.Command {
	out := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			out = append(out, visibleCommands(sub)...)
		}
	}
	return out
}

func pageName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manualPage renders the page of c in man(7) format.
func manualPage(c *cobra.Command, day time.Time) string {
	c.InitDefaultHelpFlag()
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s %s %s\n", quoteRoff(strings.ToUpper(pageName(c))), day.Format(time.DateOnly), quoteRoff("dynamo "+version), quoteRoff("dynamo manual"))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escapeRoff(pageName(c)), escapeRoff(c.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n", escapeRoff(c.UseLine()))
	writeLong(&b, c)
	if subs := visibleCommands(c)[1:]; len(subs) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range subs {
			if sub.Parent() == c {
				fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", escapeRoff(sub.Name()), escapeRoff(sub.Short))
			}
		}
	}
	if c.HasAvailableFlags() {
		b.WriteString(".SH OPTIONS\n")
		c.Flags().VisitAll(func(f *pflag.Flag) { writeFlag(&b, f) })
	}
	writeSeeAlso(&b, c)
	return b.String()
}

// writeLong renders the long help text. Indented lines are examples and are not reflowed.
func writeLong(b *strings.Builder, c *cobra.Command) {
	text := strings.Trim(c.Long, "\n")
	if text == "" || strings.HasPrefix(text, "  ") { // only examples
		text = c.Short + ".\n\n" + text
	}
	b.WriteString(".SH DESCRIPTION\n")
	example, paragraph := false, false
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		indented := strings.HasPrefix(line, "  ")
		switch {
		case line == "":
			paragraph = true
			continue
		case indented && !example:
			b.WriteString(".PP\n.RS 4\n.nf\n")
		case !indented && example:
			b.WriteString(".fi\n.RE\n.PP\n")
		case paragraph && !example:
			b.WriteString(".PP\n")
		}
		example, paragraph = indented, false
		fmt.Fprintln(b, escapeRoff(strings.TrimPrefix(line, "  ")))
	}
	if example {
		b.WriteString(".fi\n.RE\n")
	}
}

func writeFlag(b *strings.Builder, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	name := "--" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if value != "" {
		name += " " + value
	}
	if d := f.DefValue; d != "" && d != "0" && d != "0s" && d != "false" && d != "[]" {
		usage += " (default " + d + ")"
	}
	fmt.Fprintf(b, ".TP\n.B %s\n%s\n", escapeRoff(name), escapeRoff(usage))
}

func writeSeeAlso(b *strings.Builder, c *cobra.Command) {
	var pages []string
	if c.HasParent() {
		pages = append(pages, pageName(c.Parent()))
	}
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			pages = append(pages, pageName(sub))
		}
	}
	b.WriteString(".SH SEE ALSO\n")
	for i, page := range pages {
		comma := " ,"
		if i == len(pages)-1 {
			comma = ""
		}
		fmt.Fprintf(b, ".BR %s (1)%s\n", escapeRoff(page), comma)
	}
}

// escapeRoff escapes backslashes, a leading dot, and the hyphens, quotes and accents that man(7)
// would replace with typographic characters.
func escapeRoff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", "\\(ga", "^", `\(ha`, "~", `\(ti`).Replace(s)
	if strings.HasPrefix(s, ".") {
		s = `\&` + s
	}
	return s
}

func quoteRoff(s string) string { return `"` + strings.ReplaceAll(escapeRoff(s), `"`, `\(dq`) + `"` }
