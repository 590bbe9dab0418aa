package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"dynamo/client"
	"dynamo/node/jobs"
	"dynamo/node/problem"
	"dynamo/node/versions"
)

const (
	// maxCompileWait is how long a command waits for nodes to compile a module.
	maxCompileWait = 5 * time.Minute
	// compilePause is short, because the node has already waited for as long as one request may.
	compilePause = 200 * time.Millisecond
)

// doWhenCompiled sends a request, and repeats it while it fails only because a node is still compiling its module.
func doWhenCompiled(ctx context.Context, progress io.Writer, cl *client.Client, req client.Request) (*client.Response, error) {
	deadline := time.Now().Add(maxCompileWait)
	for {
		resp, err := cl.Do(ctx, req)
		e, responded := errors.AsType[*client.Error](err)
		isCompiling := responded && e.Code == string(problem.NotReady) && strings.Contains(e.Detail, versions.StillCompiling)
		if !isCompiling || time.Now().After(deadline) {
			return resp, err
		}
		fmt.Fprintln(progress, "waiting for the nodes to compile the module")
		if !jobs.Pause(ctx, compilePause) {
			return resp, err
		}
	}
}
