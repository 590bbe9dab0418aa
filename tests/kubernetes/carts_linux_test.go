package kubernetes

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
)

// A shopper is a client library with default settings and the Service as its only endpoint. It adds one
// of its own item to a cart, reads the cart, and repeats that. It also watches the cart, which it shares
// with one shopper of each other language. testdata/shoppers.* are the shoppers of TypeScript and Python.
const (
	// shoppersPerLanguage makes it likely that each language has a connection to each pod.
	shoppersPerLanguage = 6
	shopperPause        = 2 * time.Second
	// maxCallTime is the time within which the clients get past a node that fails or leaves.
	maxCallTime = 6 * time.Second
)

// shopper identifies a shopper by its cart and its item, which is the name of its language.
type shopper struct{ Cart, Item string }

// report is the result of a shopper's call, or an event of its watch.
type report struct {
	shopper
	// Call is add, get or watch.
	Call    string
	Seconds float64
	Error   string
	// Quantity is that of the shopper's item, for get and watch.
	Quantity int
}

type cart struct {
	Items map[string]int `json:"items"`
}

func parseCart(v client.Value) (cart, error) {
	c := cart{Items: map[string]int{}}
	if !v.Found {
		return c, nil
	}
	err := json.Unmarshal(v.Bytes, &c)
	return c, err
}

// tally is what a shopper has reported so far.
type tally struct {
	// failedAdds may have been stored. Each of them has already failed the test.
	added, failedAdds int
	watched           int
}

func (t tally) allows(quantity int) bool {
	return quantity >= t.added && quantity <= t.added+t.failedAdds
}

// shoppers are the shoppers of one step.
type shoppers struct {
	t    *testing.T
	step string
	// stop lets the calls in progress finish, and then ends the shoppers.
	stop func()
	mu   struct {
		sync.Mutex
		tallies map[shopper]tally
		calls   int
		slowest map[string]time.Duration // by language
	}
}

func (r *release) startShoppers(step string) *shoppers {
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	s := &shoppers{t: r.t, step: step, stop: func() {
		cancel()
		wg.Wait()
	}}
	r.t.Cleanup(s.stop)
	s.mu.tallies, s.mu.slowest = map[shopper]tally{}, map[string]time.Duration{}
	var carts []string
	for i := range shoppersPerLanguage {
		carts = append(carts, fmt.Sprint(step, "-", i))
		for _, language := range []string{"go", "typescript", "python"} {
			s.mu.tallies[shopper{carts[i], language}] = tally{}
		}
	}
	for i, key := range carts {
		cl := r.newClient()
		wg.Go(func() { s.shop(ctx, cl, shopper{key, "go"}, i%2 == 0) })
		wg.Go(func() { s.watch(ctx, cl, shopper{key, "go"}) })
	}
	ca := filepath.Join(r.dir, "ca.crt")
	for program, script := range map[string]string{"node": "testdata/shoppers.mjs", "python3": "testdata/shoppers.py"} {
		args := append([]string{script, serviceURL, r.shopToken, fmt.Sprint(shopperPause.Seconds())}, carts...)
		cmd := exec.Command(program, args...)
		cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+ca, "SSL_CERT_FILE="+ca, "PYTHONPATH=../../client/python", "PYTHONDONTWRITEBYTECODE=1")
		s.startProcess(ctx, &wg, cmd)
	}
	s.awaitProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.mu.slowest) // the first calls precede the step, and include the start of Node.js and Python
	return s
}

// startProcess runs a program that prints a report on each line until its standard input is closed.
func (s *shoppers) startProcess(ctx context.Context, wg *sync.WaitGroup, cmd *exec.Cmd) {
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	assert.OK(s.t, err)
	stdout, err := cmd.StdoutPipe()
	assert.OK(s.t, err)
	assert.OK(s.t, cmd.Start())
	context.AfterFunc(ctx, func() { _ = stdin.Close() })
	wg.Go(func() {
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			var r report
			err := json.Unmarshal(lines.Bytes(), &r)
			s.record(r, err)
		}
		if err := cmd.Wait(); err != nil {
			s.t.Errorf("%s: %s: %v", s.step, cmd.Args[1], err)
		}
	})
}

// shop adds either with operations, or with updates, whose concurrent values the nodes must merge.
func (s *shoppers) shop(ctx context.Context, cl *client.Client, who shopper, useOperations bool) {
	calls := context.WithoutCancel(ctx)
	addOne := func(current client.Value) ([]byte, error) {
		c, err := parseCart(current)
		if err != nil {
			return nil, err
		}
		c.Items[who.Item]++
		return json.Marshal(c)
	}
	for pause(ctx, shopperPause) {
		var err error
		began := time.Now()
		if useOperations {
			_, err = cl.Apply(calls, "carts", who.Cart, fmt.Appendf(nil, `{"add":{%q:1}}`, who.Item), client.CallOptions{})
		} else {
			_, err = cl.Update(calls, "carts", who.Cart, addOne)
		}
		s.record(report{shopper: who, Call: "add", Seconds: time.Since(began).Seconds()}, err)

		began = time.Now()
		c, err := readCart(calls, cl, who.Cart)
		s.record(report{shopper: who, Call: "get", Seconds: time.Since(began).Seconds(), Quantity: c.Items[who.Item]}, err)
	}
}

func readCart(ctx context.Context, cl *client.Client, key string) (cart, error) {
	v, err := cl.Get(ctx, "carts", key, client.CallOptions{})
	if err != nil {
		return cart{}, err
	}
	return parseCart(v)
}

func (s *shoppers) watch(ctx context.Context, cl *client.Client, who shopper) {
	for event, err := range cl.Watch(ctx, "carts", client.WatchOptions{Prefix: who.Cart, Snapshot: true, Values: true}) {
		if ctx.Err() != nil {
			return
		}
		var c cart
		if err == nil {
			c, err = parseCart(event.Value)
		}
		s.record(report{shopper: who, Call: "watch", Quantity: c.Items[who.Item]}, err)
	}
}

// record checks and counts a report. An error that is not nil becomes the report's.
func (s *shoppers) record(r report, err error) {
	if err != nil {
		r.Error = err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.mu.tallies[r.shopper]
	switch {
	case r.Error != "":
		s.t.Errorf("%s: FAILED CALL at %s: %+v", s.step, time.Now().Format(time.TimeOnly), r)
		if r.Call == "add" {
			t.failedAdds++
		}
	case r.Call == "add":
		t.added++
	case r.Call == "watch":
		t.watched = max(t.watched, r.Quantity)
	case !t.allows(r.Quantity):
		s.t.Errorf("%s: WRONG CART at %s: %+v after %+v", s.step, time.Now().Format(time.TimeOnly), r, t)
	}
	s.mu.tallies[r.shopper] = t
	if r.Call != "watch" {
		s.mu.calls++
		took := time.Duration(r.Seconds * float64(time.Second)).Round(time.Millisecond)
		s.mu.slowest[r.Item] = max(s.mu.slowest[r.Item], took)
	}
}

func (s *shoppers) tallies() map[shopper]tally {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.mu.tallies)
}

// awaitProgress waits until each shopper's watch has shown an addition that began after this call.
func (s *shoppers) awaitProgress() {
	before := s.tallies()
	eventually(s.t, "all shoppers add and watch", func() error {
		for who, now := range s.tallies() {
			inProgress := before[who].added + 1
			if now.watched <= inProgress {
				return fmt.Errorf("%+v is at %+v", who, now)
			}
		}
		return nil
	})
}

// finish ends the shoppers. If timed is true, no call may have exceeded maxCallTime.
func (s *shoppers) finish(timed bool) {
	s.awaitProgress()
	s.stop()
	s.t.Logf("%s: %d calls of the clients; the slowest took %v", s.step, s.mu.calls, s.mu.slowest)
	for language, took := range s.mu.slowest {
		if timed && took > maxCallTime {
			s.t.Errorf("%s: SLOW CALL: %s took %v, want at most %v; if the machine was busy, repeat: make kubernetes STEPS=%[1]s", s.step, language, took, maxCallTime)
		}
	}
}

// checkCarts checks that the carts of all steps so far hold exactly the acknowledged additions.
func (r *release) checkCarts() {
	cl := r.newClient()
	defer cl.Close()
	carts := map[string]cart{}
	for who, want := range r.carts {
		if _, known := carts[who.Cart]; !known {
			c, err := readCart(r.t.Context(), cl, who.Cart)
			assert.OK(r.t, err)
			carts[who.Cart] = c
		}
		if got := carts[who.Cart].Items[who.Item]; !want.allows(got) {
			r.t.Errorf("WRONG CART: %+v has %d after %+v", who, got, want)
		}
	}
}
