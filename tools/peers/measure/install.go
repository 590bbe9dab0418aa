package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Server versions. Each version has its own file in the cache.
const (
	etcdPackage = "go.etcd.io/etcd/server/v3"
	etcdVersion = "v3.6.17"
	natsPackage = "github.com/nats-io/nats-server/v2"
	natsVersion = "v2.15.3"
)

// installer installs the servers in a cache directory.
type installer struct {
	cache    string
	progress io.Writer
	versions map[string]string // as reported by the binaries
	failed   map[string]error
}

func newInstaller(cache string, progress io.Writer) *installer {
	return &installer{cache: cache, progress: progress, versions: map[string]string{}, failed: map[string]error{}}
}

// install returns the path of a server's binary, or "" if server is empty. Failures are cached.
func (i *installer) install(ctx context.Context, server string) (string, error) {
	if err := i.failed[server]; err != nil {
		return "", err
	}
	binary, err := "", error(nil)
	switch server {
	case "":
		return "", nil
	case "etcd":
		binary, err = i.cached(ctx, server, etcdVersion, i.buildEtcd)
	case "nats-server":
		binary, err = i.cached(ctx, server, natsVersion, i.buildNATS)
	case "redis-server":
		binary, err = i.redis(ctx)
	}
	if err == nil {
		binary, err = i.check(ctx, server, binary, "--version")
	}
	if err != nil {
		i.failed[server] = err
	}
	return binary, err
}

// check asks a binary for its version, which shows that it runs, and returns its absolute path.
func (i *installer) check(ctx context.Context, name, path, argument string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, path, argument).Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", path, argument, err)
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	i.versions[name] = first
	return path, nil
}

// cached builds a server unless it is in the cache. The finished binary is renamed into place.
func (i *installer) cached(ctx context.Context, server, version string, build func(ctx context.Context, dir string) error) (string, error) {
	binary := filepath.Join(i.cache, server+"-"+version)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	dir, err := os.MkdirTemp(i.cache, "build-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort
	fmt.Fprintf(i.progress, "building %s %s, once\n", server, version)
	if err := build(ctx, dir); err != nil {
		return "", err
	}
	return binary, os.Rename(filepath.Join(dir, server), binary)
}

// goEnvironment disables cgo and ignores any go.work above the cache.
func goEnvironment() []string { return []string{"CGO_ENABLED=0", "GOWORK=off"} }

func (i *installer) buildNATS(ctx context.Context, dir string) error {
	return command(ctx, dir, append(goEnvironment(), "GOBIN="+dir), "go", "install", natsPackage+"@"+natsVersion)
}

// buildEtcd builds etcd as a dependency, because go install refuses modules with replace directives.
func (i *installer) buildEtcd(ctx context.Context, dir string) error {
	for _, args := range [][]string{
		{"mod", "init", "servers"},
		{"get", "-tool", etcdPackage + "@" + etcdVersion},
		{"build", "-o", "etcd", etcdPackage},
	} {
		if err := command(ctx, dir, goEnvironment(), "go", args...); err != nil {
			return err
		}
	}
	return nil
}

// redis finds redis-server, or installs it from Debian's packages.
//
// It installs redis-tools, because the package redis-server would start and enable a service.
// redis-tools has the same multi-call binary, so a symlink named redis-server is enough.
func (i *installer) redis(ctx context.Context) (string, error) {
	const program = "redis-server"
	if binary, err := exec.LookPath(program); err == nil {
		return binary, nil
	}
	link := filepath.Join(i.cache, program)
	if _, err := os.Stat(link); err == nil {
		return link, nil
	}
	if _, err := exec.LookPath("apt-get"); err != nil || os.Geteuid() != 0 {
		return "", errors.New("redis-server is not installed, and only root can install it, with apt-get")
	}
	fmt.Fprintln(i.progress, "installing Debian's package redis-tools, once")
	quiet := []string{"DEBIAN_FRONTEND=noninteractive"}
	install := []string{"install", "-y", "--no-install-recommends", "redis-tools"}
	if err := command(ctx, i.cache, quiet, "apt-get", install...); err != nil {
		// The package lists may be missing or stale.
		if err := command(ctx, i.cache, quiet, "apt-get", "update"); err != nil {
			return "", err
		}
		if err := command(ctx, i.cache, quiet, "apt-get", install...); err != nil {
			return "", err
		}
	}
	server, err := exec.LookPath("redis-check-rdb")
	if err != nil {
		return "", err
	}
	_ = os.Remove(link) // it may be a dangling link
	return link, os.Symlink(server, link)
}

// command runs a program. Errors include the last line of its output.
func command(ctx context.Context, dir string, env []string, name string, args ...string) error {
	var out bytes.Buffer
	c := exec.CommandContext(ctx, name, args...)
	c.Dir, c.Env, c.Stdout, c.Stderr = dir, append(os.Environ(), env...), &out, &out
	err := c.Run()
	if err == nil {
		return nil
	}
	if line := lastLine(out.Bytes()); line != "" {
		err = fmt.Errorf("%w: %s", err, line)
	}
	return fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
}

func lastLine(out []byte) string {
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return lines[len(lines)-1]
}
