package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"dynamo/node/schema"
)

// Keyspaces returns the keyspaces that the token may use, sorted by name.
func (c *Client) Keyspaces(ctx context.Context) ([]schema.KeyspaceInfo, error) {
	list, err := call[struct {
		Keyspaces []schema.KeyspaceInfo `json:"keyspaces"`
	}](ctx, c, Request{Method: http.MethodGet, Path: Path("keyspaces")}, nil)
	return list.Keyspaces, err
}

// Keyspace returns the options of a keyspace. If it does not exist, the error has the code
// keyspace_unknown.
func (c *Client) Keyspace(ctx context.Context, name string) (schema.KeyspaceInfo, error) {
	return call[schema.KeyspaceInfo](ctx, c, Request{Method: http.MethodGet, Path: Path("keyspaces", name)}, nil)
}

// PutKeyspace creates a keyspace, or changes the given options of an existing one.
//
// Like all changes of keyspaces and resolvers, it is not sent again if it may have taken effect.
// MaybeStored is then true for the error.
func (c *Client) PutKeyspace(ctx context.Context, name string, change schema.KeyspaceChange) (schema.KeyspaceInfo, error) {
	return c.putKeyspace(ctx, name, change, CallOptions{})
}

// CreateKeyspace creates a keyspace. If it exists, IsPreconditionFailed is true for the error.
func (c *Client) CreateKeyspace(ctx context.Context, name string, change schema.KeyspaceChange) (schema.KeyspaceInfo, error) {
	return c.putKeyspace(ctx, name, change, CallOptions{IfNoneMatch: true})
}

// UpdateKeyspace changes the given options of a keyspace. If it does not exist, IsPreconditionFailed
// is true for the error.
func (c *Client) UpdateKeyspace(ctx context.Context, name string, change schema.KeyspaceChange) (schema.KeyspaceInfo, error) {
	return c.putKeyspace(ctx, name, change, CallOptions{IfMatch: "*"})
}

func (c *Client) putKeyspace(ctx context.Context, name string, change schema.KeyspaceChange, condition CallOptions) (schema.KeyspaceInfo, error) {
	r := Request{Method: http.MethodPut, Path: Path("keyspaces", name), Header: condition.header()}
	return call[schema.KeyspaceInfo](ctx, c, r, change)
}

// DeleteKeyspace moves a keyspace to the trash.
func (c *Client) DeleteKeyspace(ctx context.Context, name string) error {
	return c.jsonWithRetries(ctx, Request{Method: http.MethodDelete, Path: Path("keyspaces", name)}, nil)
}

// PurgeKeyspace deletes a keyspace permanently, also if it is in the trash. A generation other than 0
// selects one in the trash.
func (c *Client) PurgeKeyspace(ctx context.Context, name string, generation uint64) error {
	q := generationQuery(generation)
	q.Set("purge", "true")
	return c.jsonWithRetries(ctx, Request{Method: http.MethodDelete, Path: Path("keyspaces", name), Query: q}, nil)
}

// UndeleteOptions configure UndeleteKeyspace.
type UndeleteOptions struct {
	// Generation selects a keyspace in the trash. The default is the most recently deleted one.
	Generation uint64
	// AcceptDataLoss restores the remaining data although nodes are down or disks were lost.
	AcceptDataLoss bool
}

// UndeleteKeyspace restores a keyspace from the trash.
func (c *Client) UndeleteKeyspace(ctx context.Context, name string, o UndeleteOptions) (schema.KeyspaceInfo, error) {
	q := generationQuery(o.Generation)
	if o.AcceptDataLoss {
		q.Set("accept_data_loss", "true")
	}
	return call[schema.KeyspaceInfo](ctx, c, Request{Method: http.MethodPost, Path: Path("keyspaces", name, "undelete"), Query: q}, nil)
}

// Trash returns the deleted keyspaces that can be restored.
func (c *Client) Trash(ctx context.Context) (schema.Trash, error) {
	return call[schema.Trash](ctx, c, Request{Method: http.MethodGet, Path: Path("trash")}, nil)
}

func generationQuery(generation uint64) url.Values {
	if generation == 0 {
		return url.Values{}
	}
	return url.Values{"generation": {strconv.FormatUint(generation, 10)}}
}

// call sends r, with in as its JSON body unless that is nil, and decodes the response.
func call[T any](ctx context.Context, c *Client, r Request, in any) (out T, err error) {
	if in != nil {
		if r.Body, err = json.Marshal(in); err != nil {
			return out, notWrittenError{err}
		}
	}
	err = c.repeatWhileCompiling(ctx, func() error { return c.jsonWithRetries(ctx, r, &out) })
	return out, err
}
