package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"dynamo/internal/assert"
)

func TestMisleadingDirectories(t *testing.T) {
	t.Chdir(t.TempDir())
	check := func(path string) (warning string, _ error) {
		var errs strings.Builder
		c := &cobra.Command{}
		c.SetOut(io.Discard)
		c.SetErr(&errs)
		err := CheckNewDirectory(c, path)
		return errs.String(), err
	}
	for meaning, paths := range map[string][]string{
		"standard output": {"-", "-/", "/dev/stdout", "/dev//fd/1"},
		"pipe":            {"|gzip", " | gzip > a/b", ">out"},
		"home":            {"~", "~/backups", "~ann/backups"},
		"variable":        {"$DIR", "${DIR}/a", "./a/$HOST/b", "a-$(date +%F)", "a-`date`", "%APPDATA%/a"},
		"another host": {
			"nas:", "nas:/srv", "remote:bucket/a", "ann@nas:2027", "10.0.0.5:/srv", "ann@[::1]:a", "minio:9000/bucket", `\\nas\share`, "//no-such-nas/share", `C:\backups`,
		},
	} {
		for _, path := range paths {
			if _, err := check(path); err == nil || !strings.Contains(err.Error(), meaning) {
				t.Errorf("%s: got %v, want %q", path, err, meaning)
			}
		}
	}
	for _, path := range []string{
		"", ".", "backups", "./-", "-a", "./~", "./nas:a", "a/b:c", "a~", "a/~", "backup-2027-01-31T18:00", "18:00:00/a", "daily:2027-01-31", "shop@2027-01-31T18:00",
		"c$/a", "5$", "$5", "50%-70%", "%Y%m%d", "/" + t.TempDir() + "/a",
	} {
		if warning, err := check(path); err != nil || warning != "" {
			t.Errorf("%s: %v %s", path, err, warning)
		}
	}
	// A job that has always written below such a directory goes on.
	for dir, path := range map[string]string{"-": "-", "~": "~/backups/new", "nas:": "nas:/srv", "a/$HOST": "a/$HOST/new"} {
		assert.OK(t, os.MkdirAll(dir, 0o700))
		if warning, err := check(path); err != nil || !strings.Contains(warning, "is taken as the local path /") {
			t.Errorf("existing %s: got %v and %q, want only a warning", path, err, warning)
		}
		if warning, err := check("./" + path); err != nil || warning != "" {
			t.Errorf("existing ./%s: %v %s", path, err, warning)
		}
	}
}

func TestNamesOfStandardOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := os.Create("out")
	assert.OK(t, err)
	defer out.Close()
	assert.OK(t, os.Symlink("out", "link"))
	assert.OK(t, os.Symlink(os.DevNull, "null"))
	c := &cobra.Command{}
	c.SetOut(out)
	for path, want := range map[string]bool{"-": true, "/dev/stdout": true, "link": true, "./-": false, "out": false, "null": false, "new": false} {
		if got := IsStdout(c, path); got != want {
			t.Errorf("%s: got %t", path, got)
		}
	}
}
