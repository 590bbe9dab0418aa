package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/terminal"
)

// IsStdout reports whether path is "-" or another name of the command's standard output.
func IsStdout(c *cobra.Command, path string) bool {
	if path == "-" || slices.Contains([]string{"/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"}, filepath.Clean(path)) {
		return true
	}
	out, ok := terminal.Unwrap(c.OutOrStdout()).(*os.File)
	// A file's own name means that file, even if standard output goes there too. So does /dev/null.
	if name, err := os.Lstat(path); !ok || err != nil || name.Mode().IsRegular() || path == os.DevNull {
		return false
	}
	target, targetErr := os.Stat(path)
	stdout, stdoutErr := out.Stat()
	return targetErr == nil && stdoutErr == nil && os.SameFile(target, stdout)
}

// misleadingPart returns path up to the first element that other programs would not take for a local name, and what
// they would take it for. Both are empty for an ordinary path.
func misleadingPart(path string) (part, meaning string) {
	for _, rule := range []struct{ pattern, meaning string }{
		{`^-(/|$)`, "standard output"},
		{`^\s*[|>]`, "a pipe or a redirection"},
		{`^~`, "a home directory that no shell has expanded"},
		// A colon before a digit is usually part of a time, as in backup-18:00 or daily:2027-01-31.
		{`^[^/:]+:(\D|$)|^[^/:]+@[^/:]*[^/:\d]:|^[\w.-]+:\d{3,5}/|^([^/]+@)?\[[\da-fA-F:]+\]:|^(//|\\\\)[^/]`, "a place on another host"},
		{"\\$[A-Za-z_{(]|`[^`]+`|%[A-Za-z_]\\w{2,}%", "a variable that no shell has expanded"},
	} {
		if match := regexp.MustCompile(rule.pattern).FindStringIndex(path); match != nil {
			last := match[1] - 1
			rest, _, _ := strings.Cut(path[last:], "/")
			return path[:last] + rest, rule.meaning
		}
	}
	return "", ""
}

// CheckNewDirectory returns an error if creating path would create a directory with a misleading name. It only warns
// of one that exists.
func CheckNewDirectory(c *cobra.Command, path string) error {
	if path != "-" && IsStdout(c, path) {
		return fmt.Errorf("%q is standard output", path)
	}
	part, meaning := misleadingPart(path)
	if part == "" {
		return nil
	}
	if _, err := os.Stat(part); err != nil {
		return fmt.Errorf("%q looks like %s", path, meaning)
	}
	// These forms leave no doubt that a local directory is meant.
	if !strings.HasPrefix(path, "./") && !filepath.IsAbs(path) {
		WarnOfMisleadingPath(c, path)
	}
	return nil
}

// WarnOfMisleadingPath says where a command writes, if path looks like another place.
func WarnOfMisleadingPath(c *cobra.Command, path string) {
	if _, meaning := misleadingPart(path); meaning != "" {
		absolute, _ := filepath.Abs(path) // without a working directory, the write fails too
		Warnf(c, "%q looks like %s, but is taken as the local path %s", path, meaning, absolute)
	}
}
