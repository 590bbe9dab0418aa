package main

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// control is the template of the dpkg control file.
const control = `Package: dynamo
Version: %s
Section: database
Priority: optional
Architecture: %s
Maintainer: dynamo maintainers <maintainers@dynamo.invalid>
Installed-Size: %d
Depends: adduser, procps
Recommends: bash-completion
Description: always-writable key-value store that merges conflicts
 After Amazon's Dynamo: any node takes any request, and conflicts are merged
 on the server by WebAssembly modules.
 One service per node: systemctl enable --now dynamo@ID
`

// changelog is required by Debian policy. Its arguments are version, commit and date.
const changelog = `dynamo (%s) unstable; urgency=medium

  * Built from commit %s.

 -- dynamo maintainers <maintainers@dynamo.invalid>  %s
`

const changelogPath = "share/doc/dynamo/changelog"

// writeDeb writes the Debian package of an architecture and returns its name.
func (r *release) writeDeb(arch string, installed []file) (string, error) {
	sources := filepath.Join(r.root, "tools", "package")
	var contents []file
	for _, f := range []struct {
		from, to string
		mode     fs.FileMode
	}{
		{"cluster.example.yaml", "etc/dynamo/cluster.example.yaml", 0o644},
		{"debian/default", "etc/default/dynamo", 0o600},
		{"debian/dynamo@.service", "usr/lib/systemd/system/dynamo@.service", 0o644},
	} {
		b, err := os.ReadFile(filepath.Join(sources, f.from))
		if err != nil {
			return "", err
		}
		contents = append(contents, file{f.to, f.mode, b})
	}
	version := debianVersion(r.version, r.commit, r.time)
	changes := file{changelogPath, 0o644, fmt.Appendf(nil, changelog, version, r.commit, r.time.Format(time.RFC1123Z))}
	for _, f := range append([]file{changes}, installed...) {
		f, err := debianFile(f)
		if err != nil {
			return "", err
		}
		f.path = "usr/" + f.path
		contents = append(contents, f)
	}
	slices.SortFunc(contents, func(a, b file) int { return strings.Compare(a.path, b.path) })

	var sums, conffiles strings.Builder
	size := 0
	for _, f := range contents {
		fmt.Fprintf(&sums, "%x  %s\n", md5.Sum(f.data), f.path)
		if strings.HasPrefix(f.path, "etc/") { // dpkg preserves local changes to conffiles
			conffiles.WriteString("/" + f.path + "\n")
		}
		size += len(f.data)
	}
	controlFiles := []file{
		{"control", 0o644, fmt.Appendf(nil, control, version, arch, (size+1023)/1024)},
		{"conffiles", 0o644, []byte(conffiles.String())},
		{"md5sums", 0o644, []byte(sums.String())},
	}
	for _, script := range []string{"postinst", "prerm", "postrm"} {
		b, err := os.ReadFile(filepath.Join(sources, "debian", script))
		if err != nil {
			return "", err
		}
		controlFiles = append(controlFiles, file{script, 0o755, b})
	}

	b := []byte("!<arch>\n")
	for _, member := range []struct {
		name  string
		files []file
	}{{"debian-binary", nil}, {"control.tar.gz", controlFiles}, {"data.tar.gz", contents}} {
		data := []byte("2.0\n")
		if member.files != nil {
			var err error
			if data, err = pack(".", member.files, r.time); err != nil {
				return "", err
			}
		}
		b = fmt.Appendf(b, "%-16s%-12d%-6d%-6d%-8o%-10d`\n", member.name, r.time.Unix(), 0, 0, 0o100644, len(data))
		b = append(b, data...)
		if len(data)%2 == 1 { // members begin at even offsets
			b = append(b, '\n')
		}
	}
	name := fmt.Sprintf("dynamo_%s_%s.deb", version, arch)
	return name, os.WriteFile(filepath.Join(r.out, name), b, 0o644)
}

// debianFile maps a file to its Debian path, and compresses manual pages and the changelog.
func debianFile(f file) (file, error) {
	switch {
	case f.path == "share/zsh/site-functions/_dynamo":
		f.path = "share/zsh/vendor-completions/_dynamo"
	case f.path == "share/doc/dynamo/LICENCES.txt":
		f.path = "share/doc/dynamo/copyright"
	case strings.HasPrefix(f.path, "share/man/"), f.path == changelogPath:
		var b bytes.Buffer
		z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
		if err != nil {
			return file{}, err
		}
		if _, err := z.Write(f.data); err != nil {
			return file{}, err
		}
		if err := z.Close(); err != nil {
			return file{}, err
		}
		f.path, f.data = f.path+".gz", b.Bytes()
	}
	return f, nil
}

var (
	tagged              = regexp.MustCompile(`^v?(\d+(?:\.\d+)*)(?:-((?:alpha|beta|rc)[.\d]*))?(-.+)?$`)
	invalidVersionChars = regexp.MustCompile(`[^A-Za-z0-9.+~]+`)
)

// debianVersion converts a version so that dpkg orders it correctly: 1.2.0-dev (by commit time),
// v1.2.0-rc1, v1.2.0, v1.2.0-5-gabcdef. Anything else becomes 0~ and the commit time, which sorts
// before every numbered version.
func debianVersion(version, commit string, at time.Time) string {
	snapshot := "~" + at.Format("20060102150405") + "." + invalidVersionChars.ReplaceAllString(commit, ".")
	m := tagged.FindStringSubmatch(version)
	if m == nil || !strings.Contains(m[1], ".") { // a hash may be all digits
		suffix := ""
		if strings.HasSuffix(version, "-dirty") {
			suffix = ".dirty"
		}
		return "0" + snapshot + suffix
	}
	if m[2] == "" && m[3] == "-dev" {
		return m[1] + snapshot
	}
	out := m[1]
	if m[2] != "" {
		out += "~" + m[2]
	}
	if m[3] != "" {
		out += "+" + invalidVersionChars.ReplaceAllString(m[3][1:], ".")
	}
	return out
}
