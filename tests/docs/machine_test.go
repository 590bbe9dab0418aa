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
)

// machine is a directory with a clone of the repository and an empty home, and an environment that names nothing else of this machine
// but its tools and its way to the module proxy.
type machine struct {
	shell
	home string
}

// passedOn are the variables of the terminal, and of the way to the outside.
var passedOn = []string{
	"TERM", "LANG", "TMPDIR", "USER", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR",
	"NODE_EXTRA_CA_CERTS",
}

// asked are settings of the Go command that say from where modules and toolchains come. They may stand in a file of the home directory.
var asked = []string{"GOPROXY", "GOSUMDB", "GOPRIVATE", "GONOPROXY", "GONOSUMDB", "GOINSECURE", "GOTOOLCHAIN"}

func newMachine(t *testing.T) *machine {
	t.Helper()
	umask := syscall.Umask(0o077)
	t.Cleanup(func() { syscall.Umask(umask) })
	dir, err := os.MkdirTemp("", "dynamo-fresh-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { remove(t, dir) })
	// A test that is interrupted, or is out of time, ends its processes and removes its files, too.
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	if end, limited := t.Deadline(); limited {
		ctx, stop = context.WithDeadline(ctx, end.Add(-time.Minute))
		t.Cleanup(stop)
	}
	// A space in the path, and files for their owner only: both are somebody's machine.
	m := &machine{shell: shell{t: t, ctx: ctx, page: "README.md, typed on a new machine,", dir: filepath.Join(dir, "a clone")}, home: filepath.Join(dir, "home")}
	for _, name := range passedOn {
		if v, set := os.LookupEnv(name); set {
			m.env = append(m.env, name+"="+v)
		}
	}
	for _, name := range asked {
		m.env = append(m.env, name+"="+goEnv(t, name))
	}
	if registry, err := exec.Command("npm", "config", "get", "registry").Output(); err == nil {
		m.env = append(m.env, "npm_config_registry="+strings.TrimSpace(string(registry)))
	}
	m.env = append(m.env, "HOME="+m.home, "PATH="+filepath.Join(m.dir, "bin")+":"+os.Getenv("PATH")) // as the README sets it
	if err := os.Mkdir(m.home, 0o700); err != nil {
		t.Fatal(err)
	}
	// What a server refuses is then a failure of the command.
	if err := os.WriteFile(filepath.Join(m.home, ".curlrc"), []byte("silent\nshow-error\nfail\n"), 0o600); err != nil {
		t.Fatal(err)
	}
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

// remove also removes the module cache, whose directories are read-only.
func remove(t *testing.T, dir string) {
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			err = os.Chmod(path, 0o700)
		}
		return err
	})
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		t.Errorf("remove the new machine: %v", err)
	}
}

// copySource clones the last commit, and takes over what was changed since in files that git knows. A source archive has no commits: there
// it takes all files that .gitignore does not name.
func (m *machine) copySource() {
	m.t.Helper()
	here, err := filepath.Abs("../..")
	if err != nil {
		m.t.Fatal(err)
	}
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
		m.t.Log("with the changes that are not committed yet")
		git("-C", m.dir, "apply", patch)
	}
}

// enterNetwork gives the following commands a loopback of their own, since the README uses fixed ports. Where that is not allowed, the
// ports must be free.
func (m *machine) enterNetwork() {
	m.t.Helper()
	name := fmt.Sprintf("dynfresh%d", os.Getpid())
	failed := ip("netns", "add", name)
	if failed == nil {
		m.t.Cleanup(func() {
			if err := ip("netns", "del", name); err != nil {
				m.t.Error(err)
			}
		})
		failed = ip("-n", name, "link", "set", "lo", "up")
	}
	if failed == nil {
		m.inside = []string{"ip", "netns", "exec", name}
		return
	}
	for _, port := range []int{7101, 7102, 7103, 7201, 7202, 7203, 7301, 7302, 7303} {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			m.t.Fatalf("the README's cluster needs the ports 7101-7303, and port %d cannot be used: %v. Stop what listens there, or run this test as root, "+
				"so that it gets a network of its own (%v)", port, err, failed)
		}
		if err := l.Close(); err != nil {
			m.t.Fatal(err)
		}
	}
	m.t.Logf("on the ports of this machine: %v", failed)
}

func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
