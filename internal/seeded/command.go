package seeded

import (
	"flag"
	"regexp"
	"runtime/debug"
	"strings"
)

// testedPackage returns the directory of the running test binary's package, relative to the root of the module.
func testedPackage() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "./..."
	}
	return "." + strings.TrimPrefix(strings.TrimSuffix(info.Path, ".test"), info.Main.Path)
}

// testCommand returns the shell command that runs only the named test, with the flags that can have shaped it.
func testCommand(pkg, name string, flags *flag.FlagSet) string {
	levels := strings.Split(name, "/")
	for i, level := range levels {
		levels[i] = "^" + regexp.QuoteMeta(level) + "$"
	}
	words := []string{"tools/sim/seeded.sh", pkg, "-count=1", "-run", quote(strings.Join(levels, "/"))}
	flags.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.short" {
			words = append(words, quote("-"+f.Name+"="+f.Value.String()))
		}
	})
	return strings.Join(words, " ")
}

// quote makes a text one word of a shell command.
func quote(text string) string {
	if regexp.MustCompile(`^[\w.,=/-]+$`).MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
