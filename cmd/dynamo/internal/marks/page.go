package marks

import (
	"context"
	"encoding/json"
	"fmt"

	"dynamo/client"
)

// ReadPage requests a page of a listing, and decodes it into page. It returns the reason why the page may lack
// keys, or "". It takes that from the header, because releases before 0.8 have no mark in the body.
func ReadPage(ctx context.Context, c *client.Client, r client.Request, page any) (inexact string, _ error) {
	resp, err := c.DoIdempotent(ctx, r)
	if err != nil {
		return "", err
	}
	if err := json.Unmarshal(resp.Body, page); err != nil {
		return "", fmt.Errorf("decode the response to %s %s: %w", r.Method, r.Path, err)
	}
	return resp.Header.Get(client.HeaderInexact), nil
}
