package measure

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// profiler saves CPU profiles of the first node of a dynamo cluster.
type profiler struct {
	dir     string // empty for no profiles
	store   string // the first part of each file's name
	address string // of the node's --pprof
}

// nodeFlags returns the additional flags of the node with the given index.
func (p profiler) nodeFlags(node int) []string {
	if p.dir == "" || node > 0 {
		return nil
	}
	return []string{"--pprof", p.address}
}

func (p profiler) save(ctx context.Context, load string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, d+2*requestTimeout)
	defer cancel()
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", p.address, max(1, int(d.Seconds())))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, lastLine(body))
	}
	if err := os.MkdirAll(p.dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(p.dir, p.store+"-"+load+".pprof"), body, 0o644)
}

// startProfile profiles the store for d, if it has a profiler. A failure is only a warning, because the
// measurement is still valid.
func (s *session) startProfile(ctx context.Context, load string, d time.Duration) (wait func()) {
	profiled, ok := s.store.(*dynamoStore)
	if !ok || profiled.profiler.dir == "" {
		return func() {}
	}
	var saving sync.WaitGroup
	var err error
	saving.Go(func() { err = profiled.profiler.save(ctx, load, d) })
	return func() {
		saving.Wait()
		if err != nil {
			fmt.Fprintf(s.progress, "WARNING: failed to save the profile of %s: %v\n", load, err)
		}
	}
}
