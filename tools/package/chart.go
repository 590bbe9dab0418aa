package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// writeChart writes the Helm chart as "helm package" would, and returns the name of the archive.
func (r *release) writeChart() (string, error) {
	version := chartVersion(r.version)
	chart := os.DirFS(filepath.Join(r.root, "configs", "helm", "dynamo"))
	var files []file
	err := fs.WalkDir(chart, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(chart, path)
		if path == "Chart.yaml" {
			b = regexp.MustCompile(`(?m)^version: .*`).ReplaceAllLiteral(b, fmt.Appendf(nil, "version: %q", version))
			b = regexp.MustCompile(`(?m)^appVersion: .*`).ReplaceAllLiteral(b, fmt.Appendf(nil, "appVersion: %q", r.version))
		}
		files = append(files, file{path, 0o644, b})
		return err
	})
	if err != nil {
		return "", err
	}
	archive, err := pack("dynamo", files, r.time)
	if err != nil {
		return "", err
	}
	name := "dynamo-" + version + ".tgz"
	return name, os.WriteFile(filepath.Join(r.out, name), archive, 0o644)
}

// chartVersion returns the semantic version that Helm requires: 0.4-dev becomes 0.4.0-dev.
func chartVersion(version string) string {
	m := regexp.MustCompile(`^v?(\d+\.\d+)(\.\d+)?([-+].+)?$`).FindStringSubmatch(version)
	switch {
	case m == nil:
		return "0.0.0-" + version
	case m[2] == "":
		return m[1] + ".0" + m[3]
	}
	return m[1] + m[2] + m[3]
}
