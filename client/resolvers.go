package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"dynamo/node/schema"
)

// resolverRequest returns a request for a keyspace's resolver, or for a path below it.
func resolverRequest(method, keyspace string, below ...string) Request {
	return Request{Method: method, Path: Path(append([]string{"keyspaces", keyspace, "resolver"}, below...)...), Query: url.Values{}}
}

// withParameter sets a query parameter, unless its value is empty.
func (r Request) withParameter(name, value string) Request {
	if value != "" {
		r.Query.Set(name, value)
	}
	return r
}

// UploadResolver tests a resolver against the merge laws and activates it. It returns when every
// reachable member has compiled it, and waits about five minutes for that, unless FailFast is set.
func (c *Client) UploadResolver(ctx context.Context, keyspace string, u Upload) (schema.ResolverUpload, error) {
	r, err := u.Request(keyspace)
	if err != nil {
		return schema.ResolverUpload{}, notWrittenError{err}
	}
	return call[schema.ResolverUpload](ctx, c, r, nil)
}

// ResolverStatus returns the versions of a keyspace's resolver, and the responding node's statistics.
func (c *Client) ResolverStatus(ctx context.Context, keyspace string) (schema.ResolverStatus, error) {
	return call[schema.ResolverStatus](ctx, c, resolverRequest(http.MethodGet, keyspace), nil)
}

// ResolverSource returns the rules, the script or the module of a resolver version. Version 0 is the
// active one.
func (c *Client) ResolverSource(ctx context.Context, keyspace string, version int) (schema.ResolverSource, error) {
	r := resolverRequest(http.MethodGet, keyspace, "source")
	if version != 0 {
		r.Query.Set("version", strconv.Itoa(version))
	}
	return call[schema.ResolverSource](ctx, c, r, nil)
}

// RollbackResolver activates an earlier version again, under a new number.
func (c *Client) RollbackResolver(ctx context.Context, keyspace string, version int) (schema.ResolverVersion, error) {
	return call[schema.ResolverVersion](ctx, c, resolverRequest(http.MethodPost, keyspace, "rollback"), map[string]int{"version": version})
}

// RemoveResolver deactivates the resolver, so that reads return siblings. The versions are kept.
func (c *Client) RemoveResolver(ctx context.Context, keyspace string) error {
	return c.jsonWithRetries(ctx, resolverRequest(http.MethodDelete, keyspace), nil)
}

// ReleaseResolver ends the quarantine of the active version on all members.
func (c *Client) ReleaseResolver(ctx context.Context, keyspace string) (schema.ResolverRelease, error) {
	return call[schema.ResolverRelease](ctx, c, resolverRequest(http.MethodPost, keyspace, "release"), nil)
}

// StartShadow makes the nodes run a candidate, given by its SHA-256, beside the active version.
// Clients never see its results.
func (c *Client) StartShadow(ctx context.Context, keyspace, candidate string) (schema.ShadowStart, error) {
	return call[schema.ShadowStart](ctx, c, resolverRequest(http.MethodPost, keyspace, "shadow"), map[string]string{"sha256": candidate})
}

// ShadowStatus compares the candidate of the shadow test with the active version. If no test is
// running, the error has the code not_found.
func (c *Client) ShadowStatus(ctx context.Context, keyspace string) (schema.ShadowStatus, error) {
	return call[schema.ShadowStatus](ctx, c, resolverRequest(http.MethodGet, keyspace, "shadow"), nil)
}

// StopShadow ends the shadow test.
func (c *Client) StopShadow(ctx context.Context, keyspace string) error {
	return c.jsonWithRetries(ctx, resolverRequest(http.MethodDelete, keyspace, "shadow"), nil)
}

// PromoteOptions configure PromoteResolver.
type PromoteOptions struct {
	// Candidate is the SHA-256 of an upload. The default is the candidate of the shadow test.
	Candidate string
	// Check has the same meaning as in Upload.
	Check string
}

// PromoteResolver activates a candidate.
func (c *Client) PromoteResolver(ctx context.Context, keyspace string, o PromoteOptions) (schema.ResolverUpload, error) {
	var body any
	if o.Candidate != "" {
		body = map[string]string{"sha256": o.Candidate}
	}
	return call[schema.ResolverUpload](ctx, c, resolverRequest(http.MethodPost, keyspace, "promote").withParameter("check", o.Check), body)
}

// TryResolver merges the given siblings and stores nothing. It uses a candidate, given by its SHA-256,
// or the active version if that is empty.
func (c *Client) TryResolver(ctx context.Context, keyspace, candidate string, merge schema.TryRequest) (result schema.TryResult, err error) {
	err = c.testResolver(ctx, keyspace, "try", candidate, merge, &result)
	return result, err
}

// CheckResolver tests the merge laws on samples, the resolver's own samples and stored values. It
// selects the resolver as TryResolver does.
func (c *Client) CheckResolver(ctx context.Context, keyspace, candidate string, samples [][]byte) (result schema.ResolverCheck, err error) {
	body := map[string][][]byte{"samples_base64": append([][]byte{}, samples...)} // nodes reject null
	err = c.testResolver(ctx, keyspace, "check", candidate, body, &result)
	return result, err
}

// testResolver sends a request that changes nothing, and is too costly to run on two nodes at once.
func (c *Client) testResolver(ctx context.Context, keyspace, test, candidate string, in, out any) error {
	r := resolverRequest(http.MethodPost, keyspace, test).withParameter("candidate", candidate)
	r.Sequential = true
	if err := c.JSONIdempotent(ctx, r, in, out); err != nil {
		return notWrittenError{err}
	}
	return nil
}
