package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/platform"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func listenNotify(t *testing.T) (socket string, expectReady func()) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenPacket("unixgram", socket)
	assert.OK(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return socket, func() {
		t.Helper()
		assert.OK(t, conn.SetDeadline(time.Now().Add(testcluster.Timeout)))
		buf := make([]byte, 100)
		if n, _, err := conn.ReadFrom(buf); err != nil || string(buf[:n]) != "READY=1\n" {
			t.Fatalf("got notification %q, %v", buf[:n], err)
		}
	}
}

func TestNotifyWhenReady(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 1)
	socket, expectReady := listenNotify(t)
	p.Node("n1").Command = withShellSetup("export NOTIFY_SOCKET='" + socket + "'")
	start := time.Now()
	p.Start()
	expectReady()
	_, err := p.Client().Do(t.Context(), client.Request{Method: "GET", Path: "/readyz"})
	if err != nil && time.Since(start) < platform.NotifyTimeout {
		t.Errorf("systemd was notified before the node was ready: %v", err)
	}
	p.Stop()
}

func TestNotifyIfNeverReady(t *testing.T) {
	socket, expectReady := listenNotify(t)
	assert.OK(t, platform.NotifyStarted(t.Context(), socket, nil, time.Millisecond))
	expectReady()
}

// A SIGHUP during startup must cause a reload after startup, not a shutdown.
func TestEarlySIGHUP(t *testing.T) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { testEarlySIGHUP(t, "true") })
	t.Run("nohup", func(t *testing.T) { testEarlySIGHUP(t, "trap '' HUP") })
}

func testEarlySIGHUP(t *testing.T, shellSetup string) {
	p := newProcesses(t, 1)
	p.Node("n1").Command = withShellSetup(shellSetup)
	contents, err := os.ReadFile(p.File)
	assert.OK(t, err)
	// A FIFO in place of the cluster file holds the node in its startup.
	assert.OK(t, os.Remove(p.File))
	assert.OK(t, syscall.Mkfifo(p.File, 0o600))
	p.Start()
	var fifo *os.File
	testcluster.Eventually(t, "the node opens the cluster file", func() (err error) {
		fifo, err = os.OpenFile(p.File, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	assert.OK(t, os.Remove(p.File)) // makes the reload fail, which is logged
	n := p.Node("n1")
	assert.OK(t, n.Signal(syscall.SIGHUP))
	_, err = fifo.Write(contents)
	assert.OK(t, err)
	assert.OK(t, fifo.Close())

	p.WaitReady()
	testcluster.Eventually(t, "the node reloads", func() error {
		if !strings.Contains(n.Output(), "failed to reload") {
			return fmt.Errorf("log: %s", n.Output())
		}
		return nil
	})
	p.Stop()
}

// The compiler process inherits the node's hard limits and cannot raise them to its defaults.
func TestResolverUnderLowHardLimits(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 1)
	limited := withShellSetup("ulimit -d 1400000 && ulimit -t 29")
	p.Node("n1").Command = limited
	if _, err := exec.LookPath("setpriv"); err == nil && os.Geteuid() == 0 {
		// Root may raise hard limits unless it drops this capability.
		p.Node("n1").Command = func(name string, args ...string) *exec.Cmd {
			return limited("setpriv", append([]string{"--bounding-set", "-sys_resource", name}, args...)...)
		}
	}
	p.Start()
	p.WaitReady()
	p.Put("n1", "carts", "k", `{"items":{"a":1}}`, client.CallOptions{})
	p.Put("n1", "carts", "k", `{"items":{"b":2}}`, client.CallOptions{})
	if v := p.Get("n1", "carts", "k", client.CallOptions{}); string(v.Bytes) != `{"items":{"a":1,"b":2}}` {
		t.Errorf("got %+v, want the merged cart", v)
	}
}

func TestRefusesCPUWithoutSSE41(t *testing.T) {
	t.Parallel()
	if runtime.GOARCH != "amd64" {
		t.Skip("only on amd64")
	}
	p := newProcesses(t, 1)
	n := p.Node("n1")
	n.Command = withShellSetup("export GODEBUG=cpu.sse41=off")
	p.Start()
	if err := n.Wait(); err == nil || !strings.Contains(n.Output(), "lacks SSE4.1") {
		t.Errorf("got %v, want a failure that names SSE4.1", err)
	}
}
