package docs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// machine imitates a fresh machine with a clone of the repository and an empty home directory. Its
// environment inherits only the host's tools and its registry and proxy settings.
type machine struct {
	shell
	home string
}

// inheritedEnv lists the terminal and network variables that are copied from the host. GOCACHE lets CI
// reuse the packages that it has already compiled.
var inheritedEnv = []string{
	"TERM", "LANG", "TMPDIR", "USER", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR",
	"NODE_EXTRA_CA_CERTS", "GOCACHE",
}

// inheritedGoEnv lists the Go settings for downloading modules and toolchains. They are read with
// "go env", because they may be set in a file in the real home directory.
var inheritedGoEnv = []string{"GOPROXY", "GOSUMDB", "GOPRIVATE", "GONOPROXY", "GONOSUMDB", "GOINSECURE", "GOTOOLCHAIN"}

func newMachine(t *testing.T) *machine {
	t.Helper()
	umask := syscall.Umask(0o077)
	t.Cleanup(func() { syscall.Umask(umask) })
	dir, err := os.MkdirTemp("", "dynamo-fresh-")
	assert.OK(t, err)
	t.Cleanup(func() { forceRemoveAll(t, dir) })
	// Clean up processes and files even if the test is interrupted or times out.
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	if end, limited := t.Deadline(); limited {
		ctx, stop = context.WithDeadline(ctx, end.Add(-time.Minute))
		t.Cleanup(stop)
	}
	// The space in the path and the strict umask are deliberate: both occur on users' machines.
	m := &machine{shell: shell{t: t, ctx: ctx, page: "README.md (fresh clone)", dir: filepath.Join(dir, "a clone")}, home: filepath.Join(dir, "home")}
	for _, name := range inheritedEnv {
		if v, set := os.LookupEnv(name); set {
			m.env = append(m.env, name+"="+v)
		}
	}
	for _, name := range inheritedGoEnv {
		m.env = append(m.env, name+"="+goEnv(t, name))
	}
	if registry, err := exec.Command("npm", "config", "get", "registry").Output(); err == nil {
		m.env = append(m.env, "npm_config_registry="+strings.TrimSpace(string(registry)))
	}
	m.env = append(m.env, "HOME="+m.home, "PATH="+filepath.Join(m.dir, "bin")+":"+os.Getenv("PATH")) // as the README sets it
	assert.OK(t, os.Mkdir(m.home, 0o700))
	// Make curl fail on HTTP errors.
	assert.OK(t, os.WriteFile(filepath.Join(m.home, ".curlrc"), []byte("silent\nshow-error\nfail\n"), 0o600))
	m.copySource()
	return m
}

func goEnv(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command("go", "env", name).Output()
	if err != nil {
		t.Fatalf("go env %s: %v", name, err)
	}
	return strings.TrimSpace(string(out))
}

// forceRemoveAll removes dir, including the read-only directories of the module cache.
func forceRemoveAll(t *testing.T, dir string) {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			err = os.Chmod(path, 0o700)
		}
		return err
	})
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		t.Errorf("remove the temporary directory: %v", err)
	}
}

// copySource clones HEAD and applies uncommitted changes to tracked files. In a source archive
// without git history, it copies all files that are not ignored.
func (m *machine) copySource() {
	m.t.Helper()
	here, err := filepath.Abs("../..")
	assert.OK(m.t, err)
	git := func(args ...string) string {
		m.t.Helper()
		out, err := exec.CommandContext(m.ctx, "git", args...).CombinedOutput()
		if err != nil {
			m.t.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	patch := filepath.Join(m.home, "..", "changes.patch")
	if _, err := os.Stat(filepath.Join(here, ".git")); err != nil {
		index := "--git-dir=" + filepath.Join(m.home, "..", "index.git")
		git(index, "init", "--quiet")
		git(index, "--work-tree="+here, "-C", here, "add", ".")
		git(index, "--work-tree="+here, "-C", here, "checkout-index", "--all", "--prefix="+m.dir+"/")
		return
	}
	git("clone", "--quiet", "--depth", "1", "file://"+here, m.dir)
	git("-C", here, "diff", "--binary", "--output="+patch, "HEAD")
	if info, err := os.Stat(patch); err == nil && info.Size() > 0 {
		m.t.Log("including uncommitted changes")
		git("-C", m.dir, "apply", patch)
	}
}

// enterNetwork runs later commands in a new network namespace, because the README uses fixed ports.
// If namespaces are unavailable, it checks that those ports are free.
func (m *machine) enterNetwork() {
	m.t.Helper()
	name := fmt.Sprintf("dynfresh%d", os.Getpid())
	netnsErr := ip("netns", "add", name)
	if netnsErr == nil {
		m.t.Cleanup(func() {
			if err := ip("netns", "del", name); err != nil {
				m.t.Error(err)
			}
		})
		netnsErr = ip("-n", name, "link", "set", "lo", "up")
	}
	if netnsErr == nil {
		m.netnsPrefix = []string{"ip", "netns", "exec", name}
		return
	}
	for _, port := range []int{7101, 7102, 7103, 7201, 7202, 7203, 7301, 7302, 7303} {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			m.t.Fatalf("the README's cluster needs the ports 7101-7303, and port %d cannot be used: %v. Free the port, or run this test as root, "+
				"so that it gets its own network namespace (%v)", port, err, netnsErr)
		}
		assert.OK(m.t, l.Close())
	}
	m.t.Logf("using the host network: %v", netnsErr)
}

func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
