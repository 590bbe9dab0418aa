package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	// maxCompileWait is how long a call waits for nodes to compile a module.
	maxCompileWait = 5 * time.Minute
	// compilePause is short, because the node has already waited for as long as one request may.
	compilePause = 200 * time.Millisecond
)

// DoWhenCompiled is like [Client.Do], but repeats the request for up to five minutes while a node is compiling its
// module, unless Options.FailFast is set. It calls onWait, which may be nil, after each response that says so.
func (c *Client) DoWhenCompiled(ctx context.Context, r Request, onWait func()) (resp *Response, err error) {
	err = c.repeatWhileCompiling(ctx, func() (err error) {
		resp, err = c.Do(ctx, r)
		if onWait != nil && isCompiling(err) {
			onWait()
		}
		return err
	})
	return resp, err
}

// repeatWhileCompiling calls send, and repeats it while it fails because a node is compiling a module.
func (c *Client) repeatWhileCompiling(ctx context.Context, send func() error) error {
	deadline := time.Now().Add(maxCompileWait)
	for {
		err := send()
		mayRepeat := isCompiling(err) && !c.opts.FailFast && time.Now().Before(deadline)
		if !mayRepeat || !sleep(ctx, compilePause) {
			return err
		}
		c.notify(Notice{Kind: NoticeRetry, Cause: err})
	}
}

// isCompiling reports whether a request has changed nothing, because a node is still compiling its module.
func isCompiling(err error) bool {
	e, responded := errors.AsType[*Error](err)
	if !responded || MaybeStored(err) {
		return false
	}
	return e.Code == string(problem.NotReady) && strings.Contains(e.Detail, schema.StillCompiling)
}
