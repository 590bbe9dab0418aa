package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDebianVersionsAreInOrder(t *testing.T) {
	at := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	ordered := []string{
		debianVersion("3f0c1ab", "3f0c1ab", at),
		debianVersion("1234567", "1234567", at.Add(time.Second)),
		debianVersion("0.1", "x", at),
		debianVersion("0.9", "x", at),
		debianVersion("0.10-dev", "x", at),
		debianVersion("0.10", "x", at),
		debianVersion("1.2.0-dev", "b", at),
		debianVersion("1.2.0-dev", "a-dirty", at.Add(time.Second)),
		debianVersion("v1.2.0-rc1", "x", at),
		debianVersion("v1.2.0", "x", at),
		debianVersion("v1.2.0-5-g3f0c1ab", "x", at),
		debianVersion("v1.2.0-10-g3f0c1ab-dirty", "x", at),
		debianVersion("1.2.1", "x", at),
	}
	if want := "0~20260131120000.3f0c1ab 0~20260131120001.1234567 0.1 0.9 0.10~20260131120000.x 0.10 1.2.0~20260131120000.b 1.2.0~20260131120001.a.dirty 1.2.0~rc1 1.2.0 1.2.0+5.g3f0c1ab 1.2.0+10.g3f0c1ab.dirty 1.2.1"; strings.Join(ordered, " ") != want {
		t.Errorf("got %v, want %s", ordered, want)
	}
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("SKIPPED: no dpkg here to compare versions")
	}
	for i, v := range ordered[1:] {
		if err := exec.Command("dpkg", "--compare-versions", ordered[i], "lt", v).Run(); err != nil {
			t.Errorf("dpkg does not sort %s before %s", ordered[i], v)
		}
	}
}

func TestLicences(t *testing.T) {
	root := t.TempDir()
	write := func(name string) {
		t.Helper()
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("text of "+name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	s := &source{name: "example.org/m v1", root: root, dirs: []string{filepath.Join(root, "a", "b")}}
	for _, name := range []string{"NOTICE", "licence.go", "a/LICENSE", "a/b/b.go", "c/LICENSE"} {
		write(name)
	}
	if texts, err := s.texts(); err == nil || !strings.Contains(err.Error(), s.name) {
		t.Errorf("module without a licence: got %v, %v; want an error that names it", texts, err)
	}
	write("LICENSE.txt")
	texts, err := s.texts()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, text := range texts {
		names = append(names, text.path)
	}
	if got := strings.Join(names, " "); got != "LICENSE.txt NOTICE a/LICENSE" {
		t.Errorf("got %s, want LICENSE.txt NOTICE a/LICENSE", got)
	}
}

// TestReproduciblePackages packs the same files twice, into different directories and at different
// times.
func TestReproduciblePackages(t *testing.T) {
	files := []file{{"bin/dynamo", 0o755, []byte("binary")}, {"share/man/man1/dynamo.1", 0o644, []byte("page")}, {"share/doc/dynamo/LICENCES.txt", 0o644, []byte("text")}}
	var archives, debs [2][]byte
	for i := range archives {
		r := release{root: "../..", out: t.TempDir(), version: "v1.0.0", time: time.Unix(1_700_000_000, 0).UTC()}
		var err error
		if archives[i], err = pack("dynamo", files, r.time); err != nil {
			t.Fatal(err)
		}
		name, err := r.writeDeb("arm64", files)
		if err != nil {
			t.Fatal(err)
		}
		if debs[i], err = os.ReadFile(filepath.Join(r.out, name)); err != nil {
			t.Fatal(err)
		}
		<-time.After(1100 * time.Millisecond) // archive timestamps have a resolution of one second
	}
	if !bytes.Equal(archives[0], archives[1]) {
		t.Error("two archives of the same files differ")
	}
	if !bytes.Equal(debs[0], debs[1]) {
		t.Error("two Debian packages of the same files differ")
	}
}
