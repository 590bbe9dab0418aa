package commands_test

import (
	"flag"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/cmd/dynamo/internal/commands"
	"dynamo/cmd/dynamo/internal/manpage"
	"dynamo/internal/assert"
	"dynamo/internal/refpage"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the page of TestReference")

func TestReference(t *testing.T) {
	common := &cobra.Command{}
	new(cli.Remote).Register(common)

	assert.OK(t, refpage.Check("../../../../docs/reference/commands.md", map[string]string{
		"common flags": renderFlags(visibleFlags(common)),
	}, *rewrite))
}

// TestFlagsAreExplained rejects a help text of a flag that is missing or only a word.
func TestFlagsAreExplained(t *testing.T) {
	for _, c := range cli.VisibleCommands(commands.NewRoot(commands.Build{})) {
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

func renderFlags(flags []*pflag.Flag) string {
	var table strings.Builder
	table.WriteString(refpage.Header("flag", "meaning"))
	for _, f := range flags {
		name, usage := manpage.Flag(f)
		table.WriteString(refpage.Row("`"+name+"`", refpage.Text(usage)))
	}
	return table.String()
}
