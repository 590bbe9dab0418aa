// Command package builds the release archives, Debian packages, the Helm chart and their checksums.
// The output is reproducible for a given commit and Go toolchain. Start reading at release.make.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// release describes the commit to package and the output directory.
type release struct {
	// root is the checkout.
	root string
	// out is the directory of the packages.
	out string
	// version and commit appear in the output of "dynamo version".
	version, commit string
	// time is the commit time, used as the modification time of all files.
	time time.Time
	// compiled caches the binaries by platform.
	compiled map[string][]byte
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("package: ")
	r := release{compiled: map[string][]byte{}}
	flag.StringVar(&r.root, "root", "../..", "directory of the checkout")
	flag.StringVar(&r.out, "out", "../../dist", "directory for the packages")
	flag.StringVar(&r.version, "version", "dev", "version in the binary and in the names of the packages")
	flag.StringVar(&r.commit, "commit", "unknown", "commit in the binary")
	targets := flag.String("platforms", runtime.GOOS+"/"+runtime.GOARCH, "comma-separated list of GOOS/GOARCH")
	flag.Parse()
	if err := r.make(strings.Split(*targets, ",")); err != nil {
		log.Fatal(err)
	}
}

// make writes all packages and SHA256SUMS.
func (r *release) make(targets []string) error {
	var err error
	if r.time, err = commitTime(r.root); err != nil {
		return err
	}
	shared, err := r.sharedFiles()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	chart, err := r.writeChart()
	if err != nil {
		return fmt.Errorf("chart: %w", err)
	}
	packages := []string{chart}
	for _, target := range targets {
		system, arch, ok := strings.Cut(target, "/")
		if !ok {
			return fmt.Errorf("platform %q is not GOOS/GOARCH", target)
		}
		names, err := r.packagesOf(system, arch, shared)
		if err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
		packages = append(packages, names...)
	}
	var sums strings.Builder
	for _, name := range packages {
		b, err := os.ReadFile(filepath.Join(r.out, name))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(b), name)
		log.Printf("%s, %.1f MiB", filepath.Join(filepath.Base(r.out), name), float64(len(b))/(1<<20))
	}
	return os.WriteFile(filepath.Join(r.out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}

// packagesOf writes the packages of one platform and returns their names.
func (r *release) packagesOf(system, arch string, shared []file) ([]string, error) {
	binary, err := r.compile(system, arch)
	if err != nil {
		return nil, err
	}
	licences, err := r.licences(system, arch)
	if err != nil {
		return nil, err
	}
	files := append([]file{{"bin/dynamo", 0o755, binary}, {"share/doc/dynamo/LICENCES.txt", 0o644, licences}}, shared...)
	name := fmt.Sprintf("dynamo_%s_%s_%s", r.version, system, arch)
	archive, err := pack(name, files, r.time)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(r.out, name+".tar.gz"), archive, 0o644); err != nil {
		return nil, err
	}
	names := []string{name + ".tar.gz"}
	if system == "linux" {
		deb, err := r.writeDeb(arch, files)
		if err != nil {
			return nil, err
		}
		names = append(names, deb)
	}
	return names, nil
}
