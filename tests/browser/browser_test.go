package browser

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"dynamo/tests/testcluster"
)

// startBrowser runs a headless browser until the test ends. It reaches loopback addresses only.
func startBrowser(t testing.TB, path string) context.Context {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.UserDataDir(t.TempDir()), chromedp.StartTimeout(testcluster.Timeout), chromedp.WindowSize(1280, 900),
		chromedp.Flag("disable-gpu", true), chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("hide-scrollbars", true), chromedp.Flag("host-resolver-rules", "MAP "+plainHost+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium refuses to run its sandbox as root
	}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start %s: %v", path, err)
	}
	return ctx
}

// browserErrors collects events that fail a test: errors in the browser console,
// Content-Security-Policy violations and requests to other hosts.
type browserErrors struct {
	mu    sync.Mutex
	found []string
	// failedRequests do not fail a test, but can explain why it has failed.
	failedRequests []string
}

func (c *browserErrors) add(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found = append(c.found, fmt.Sprintf(format, args...))
}

func (c *browserErrors) addFailedRequest(e *log.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedRequests = append(c.failedRequests, e.URL+": "+e.Text)
}

// latestFailedRequests returns a line for each of the last few.
func (c *browserErrors) latestFailedRequests() string {
	const maxLines = 20
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.failedRequests[max(len(c.failedRequests)-maxLines, 0):], "\n")
}

// listen is called with every event of a tab.
func (c *browserErrors) listen(event any) {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text := e.ExceptionDetails.Text
		if e.ExceptionDetails.Exception != nil {
			text += " " + e.ExceptionDetails.Exception.Description
		}
		c.add("exception: %s", text)
	case *runtime.EventConsoleAPICalled:
		if e.Type != runtime.ConsoleAPICalledTypeError && e.Type != runtime.ConsoleAPICalledTypeWarning {
			return
		}
		for _, a := range e.Args {
			c.add("console.%s: %s %s", e.Type, a.Description, a.Value)
		}
	case *log.EventEntryAdded:
		// The web console handles failed requests and error statuses itself.
		if e.Entry.Source == log.EntrySourceNetwork {
			c.addFailedRequest(e.Entry)
		} else if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			c.add("%s: %s", e.Entry.Source, e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		u, err := url.Parse(e.Request.URL)
		if err != nil || (u.Scheme != "data" && u.Scheme != "blob" && u.Hostname() != "127.0.0.1" && u.Hostname() != plainHost) {
			c.add("request to %s", e.Request.URL)
		}
	}
}

// take returns the collected errors and clears them.
func (c *browserErrors) take() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := strings.Join(c.found, "\n")
	c.found = nil
	return all
}
