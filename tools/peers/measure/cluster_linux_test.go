package measure

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A store's child process must not keep writing while the directory is removed.
func TestStopKillsChildProcesses(t *testing.T) {
	dir := t.TempDir()
	var c cluster
	if err := c.run(dir, "sh", "-c", "while :; do echo more >>written; sleep 0.01; done & wait"); err != nil {
		t.Fatal(err)
	}
	written := filepath.Join(dir, "written")
	err := c.ready(t.Context(), func(context.Context) error {
		_, err := os.Stat(written)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.stop()
	// A killed process does not exit at once. Wait until the file stops reappearing.
	for deadline := time.Now().Add(time.Minute); os.Remove(written) == nil; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the store's child process is still writing")
		}
	}
}
