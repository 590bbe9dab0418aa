package store

import (
	"archive/zip"
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/storage/store/internal/salvage"
)

// releaseFiles returns a data directory that release 0.3 has written. In its first run, keys 0 to 5 got
// the value "first" ("running"). In its second run, keys 0 to 2 got "second" ("killed", "stopped").
// For "downgraded-killed" and "downgraded-stopped", the first run was that of the release after 0.3.
func releaseFiles(t *testing.T, moment string) files {
	t.Helper()
	z, err := zip.OpenReader("testdata/release-0.3.zip")
	assert.OK(t, err)
	defer func() { assert.OK(t, z.Close()) }()
	all := make(files)
	for _, f := range z.File {
		if name, ok := strings.CutPrefix(f.Name, moment+"/"); ok {
			all[name], err = fs.ReadFile(z, f.Name)
			assert.OK(t, err)
		}
	}
	return all
}

func releaseValues() values { return values{"second", "second", "second", "first", "first", "first"} }

func TestUpgrade(t *testing.T) {
	running := releaseFiles(t, "running")
	for name, f := range map[string]files{
		"killed":                    releaseFiles(t, "killed"),
		"stopped":                   releaseFiles(t, "stopped"),
		"copied in two passes":      releaseFiles(t, "stopped").over(running),
		"killed after a downgrade":  releaseFiles(t, "downgraded-killed"),
		"stopped after a downgrade": releaseFiles(t, "downgraded-stopped"),
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "killed" {
				t.Skip("short mode")
			}
			var cuts powerCuts
			mem := f.disk(t)
			s := mustOpen(t, testOptions(cuts.wrap(mem), 1))
			if resumed := strings.HasPrefix(name, "stopped"); s.Resumed() != resumed {
				t.Errorf("Resumed() = %t", !resumed)
			}
			mustClose(t, s)
			images := []crashImage{{fs: mem, op: "no crash"}}
			for i := 0; i < len(cuts.images); i += 4 { // each operation has three images
				images = append(images, cuts.images[i])
			}
			if name == "stopped" {
				images = append(images, crashImage{fs: readFiles(t, mem).over(running).disk(t), op: "second pass after the upgrade"})
			}
			for _, image := range images {
				s, err := Open(testOptions(image.fs, 2))
				if err != nil {
					t.Fatalf("%s: %v", image.op, err)
				}
				for i, want := range releaseValues() {
					wantValue(t, s, layeredRef(i), want)
				}
				mustClose(t, s)
			}
		})
	}
}

func TestIncompleteDirectoryOfRelease03(t *testing.T) {
	m := &mixture{files: releaseFiles(t, "killed")}
	maps.DeleteFunc(m.files, func(name string, _ []byte) bool { return strings.HasSuffix(name, ".log") })
	if out := m.start(t); !errors.Is(out.refusal, ErrUnusable) {
		t.Errorf("without *.log files: got %v, want ErrUnusable", out.refusal)
	}

	stopped := releaseFiles(t, "stopped")
	var name string
	for _, later := range stopped.names() {
		if strings.HasPrefix(later, "db/MANIFEST") {
			name = later
		}
	}
	for at := range stopped[name] {
		if m, _ := salvage.ReadManifest(bytes.NewReader(stopped[name][:at])); m.Torn && at%23 != 0 {
			continue // try the end of each record, and some other offsets
		}
		flipped := slices.Clone(stopped[name])
		flipped[at] ^= 1
		for kind, b := range map[string][]byte{"flipped": flipped, "truncated": stopped[name][:at]} {
			m := &mixture{files: files{name: b}.over(stopped), faults: []fault{{kind, name}}}
			if out := m.start(t); out.refusal == nil && (kind == "flipped" || !out.serves(releaseValues())) {
				t.Errorf("%s is %s at %d, but the store has opened with %q", name, kind, at, out.values[:6])
			}
		}
	}
}
