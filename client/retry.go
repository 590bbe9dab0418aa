package client

import (
	"context"
	"encoding/json"
	"fmt"
)

// DoIdempotent is like Do for a request that is safe to repeat, whatever its method. It fails over as
// a read does, and starts again until Options.RetryTimeout has passed since the first pass failed.
//
// Refused connections are retried only if an endpoint has responded to this Client before. Until then,
// the endpoints are probably wrong.
func (c *Client) DoIdempotent(ctx context.Context, r Request) (*Response, error) {
	f := failover{client: c, request: r, idempotent: true, backoff: c.Backoff()}
	return f.repeat(ctx)
}

// JSONIdempotent calls DoIdempotent with in as the JSON body, and decodes the response into out. Both
// may be nil. Like UploadResolver, it waits for nodes that are compiling a module of the request.
func (c *Client) JSONIdempotent(ctx context.Context, r Request, in, out any) (err error) {
	if in != nil {
		if r.Body, err = json.Marshal(in); err != nil {
			return notWrittenError{err}
		}
	}
	var resp *Response
	err = c.repeatWhileCompiling(ctx, func() (err error) {
		resp, err = c.DoIdempotent(ctx, r)
		return err
	})
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(resp.Body, out); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", r.Method, r.Path, err)
	}
	return nil
}
