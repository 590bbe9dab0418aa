package client

import (
	"context"
	"net/http"
	"time"
)

// GetAt reads the value that a key had at a time. The result has no Context. The keyspace must have
// ancestors, and the token the role admin. If that value is no longer known, the error has the code
// history_missing.
func (c *Client) GetAt(ctx context.Context, keyspace, key string, at time.Time, o CallOptions) (Value, error) {
	ctx, cancel := withCallTimeout(ctx, o.Timeout)
	defer cancel()
	query := o.query()
	query.Set("at", at.UTC().Format(time.RFC3339Nano))
	return decodeValue(c.doWithRetries(ctx, Request{Method: http.MethodGet, Path: Path("history", keyspace, key), Query: query, acceptsJSON: true}))
}
