// Package manpage renders the help of a command as a manual page in man(7) format.
package manpage

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dynamo/internal/slicesx"
)

// Name returns the name of the page of c, such as dynamo-kv-put.
func Name(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// Render returns the page of c. Its footer shows the version of the binary and the day.
func Render(c *cobra.Command, version string, day time.Time) string {
	c.InitDefaultHelpFlag()
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s %s %s\n", quoteRoff(strings.ToUpper(Name(c))), day.Format(time.DateOnly), quoteRoff("dynamo "+version), quoteRoff("dynamo manual"))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escapeRoff(Name(c)), escapeRoff(c.Short))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n", escapeRoff(c.UseLine()))
	writeLong(&b, c)
	if subs := subcommands(c); len(subs) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range subs {
			fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", escapeRoff(sub.Name()), escapeRoff(sub.Short))
		}
	}
	if c.HasAvailableFlags() {
		b.WriteString(".SH OPTIONS\n")
		c.Flags().VisitAll(func(f *pflag.Flag) { writeFlag(&b, f) })
	}
	writeSeeAlso(&b, c)
	return b.String()
}

// subcommands returns the direct subcommands of c that are not hidden.
func subcommands(c *cobra.Command) []*cobra.Command {
	return slicesx.Without(c.Commands(), func(sub *cobra.Command) bool { return sub.Hidden })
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
	name, usage := Flag(f)
	fmt.Fprintf(b, ".TP\n.B %s\n%s\n", escapeRoff(name), escapeRoff(usage))
}

// Flag returns the syntax of a flag, such as "-f, --file string", and its help with the default, as plain text.
func Flag(f *pflag.Flag) (name, usage string) {
	value, usage := pflag.UnquoteUsage(f)
	name = "--" + f.Name
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if value != "" {
		name += " " + value
	}
	if d := f.DefValue; d != "" && d != "0" && d != "0s" && d != "false" && d != "[]" {
		usage += " (default " + d + ")"
	}
	return name, usage
}

func writeSeeAlso(b *strings.Builder, c *cobra.Command) {
	var pages []string
	if c.HasParent() {
		pages = append(pages, Name(c.Parent()))
	}
	for _, sub := range subcommands(c) {
		pages = append(pages, Name(sub))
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
