package main

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dynamo/internal/assert"
)

// TestDurationFlags covers all flags of all commands, including hidden ones.
func TestDurationFlags(t *testing.T) {
	found := 0
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if value, _ := pflag.UnquoteUsage(f); value != "duration" && f.Value.Type() != "duration" {
				return
			}
			found++
			for _, text := range []string{"7d", "2w", "1d12h", "0.5d", "500ms", "1h30m", "0"} {
				if err := f.Value.Set(text); err != nil {
					t.Errorf("%s --%s %s: %v", c.CommandPath(), f.Name, text, err)
				}
			}
			isParsedLater := f.Value.Type() == "string"
			if !isParsedLater && f.Value.Set("7 days") == nil {
				t.Errorf("%s --%s accepts \"7 days\"", c.CommandPath(), f.Name)
			}
		})
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newRoot())
	if found < 20 {
		t.Errorf("found %d duration flags, want at least 20", found)
	}
}

func TestDurationVar(t *testing.T) {
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	var d, zero time.Duration
	durationVar(flags, &d, "d", 20*time.Second, "")
	durationVar(flags, &zero, "zero", 0, "")
	if help := flags.FlagUsages(); d != 20*time.Second || strings.Count(help, "default") != 1 || !strings.Contains(help, "(default 20s)") {
		t.Errorf("got %v and the help %q, want 20s as the only default", d, help)
	}
	for text, want := range map[string]time.Duration{"2w": 336 * time.Hour, "1d12h": 36 * time.Hour, "1.5s": 1500 * time.Millisecond, "-1s": -time.Second, "0": 0} {
		assert.OK(t, flags.Set("d", text))
		if d != want {
			t.Errorf("%s: got %v, want %v", text, d, want)
		}
	}
}
