package cost

import (
	"crypto/rand"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
)

// The programs in testdata have the same constants.
const (
	turnCallers      = 32
	updatesPerCaller = 4
	turnRounds       = 3
)

// BenchmarkSharedTurns has the callers of one client increment one key. It compares their rate to that with a lock
// around each update, which then has its own turn: one read and one write, and never a conflict.
func BenchmarkSharedTurns(b *testing.B) {
	endpoints := startNodes(b)
	for _, c := range []struct {
		name    string
		measure comparison
	}{
		{"go", func(b *testing.B) (shared, alone float64) { return updateRates(b, endpoints) }},
		{"typescript", program("node", slices.Concat([]string{"testdata/turns.mjs"}, endpoints)...)},
		{"python", program("python3", slices.Concat([]string{"-B", "testdata/turns.py", "threads"}, endpoints)...)},
		{"asyncio", program("python3", slices.Concat([]string{"-B", "testdata/turns.py", "asyncio"}, endpoints)...)},
	} {
		b.Run(c.name, func(b *testing.B) { c.measure.report(b, "shared-updates/s", "own-turn-updates/s") })
	}
}

func updateRates(b *testing.B, endpoints []string) (shared, alone float64) {
	c, err := client.New(client.Options{Endpoints: endpoints})
	assert.OK(b, err)
	defer c.Close()
	key := rand.Text()
	update := func() {
		if _, err := c.Update(b.Context(), "plain", key, increment); err != nil {
			b.Error(err)
		}
	}
	var mu sync.Mutex
	updateAlone := func() {
		mu.Lock()
		defer mu.Unlock()
		update()
	}
	update()
	var sharedSeconds, aloneSeconds float64
	for range turnRounds {
		sharedSeconds += secondsOf(update)
		aloneSeconds += secondsOf(updateAlone)
	}
	const updates = turnRounds * turnCallers * updatesPerCaller
	v, err := c.Get(b.Context(), "plain", key, client.CallOptions{})
	assert.OK(b, err)
	if want := strconv.Itoa(1 + 2*updates); string(v.Bytes) != want {
		b.Errorf("the count is %s, want %s", v.Bytes, want)
	}
	return updates / sharedSeconds, updates / aloneSeconds
}

func increment(current client.Value) ([]byte, error) {
	if !current.Found {
		return []byte("1"), nil
	}
	n, err := strconv.Atoi(string(current.Bytes))
	return []byte(strconv.Itoa(n + 1)), err
}

func secondsOf(update func()) float64 {
	started := time.Now()
	var wg sync.WaitGroup
	for range turnCallers {
		wg.Go(func() {
			for range updatesPerCaller {
				update()
			}
		})
	}
	wg.Wait()
	return time.Since(started).Seconds()
}
