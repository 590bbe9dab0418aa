package bulk

// A cell that differs from the stored field may be an edit, or may only be outdated. So the last column of a CSV export
// has a stamp, which names the keyspace and the value that the row was made from. An import into that keyspace refuses
// to change a key that no longer has that value.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"dynamo/client"
	"dynamo/internal/slicesx"
	"dynamo/node/schema"
)

const stampColumn = "_exported"

var (
	errOutdated = errors.New("the key has been changed or deleted since the export, or the row was exported under another key; " +
		"export it again, or empty its cell " + stampColumn + " to store the row anyway")
	errLossy = errors.New("the row lacks types, a deadline or metadata of the exported value; " +
		"move data as NDJSON, or empty its cell " + stampColumn + " to store the row anyway")
)

// stamp is a cell of stampColumn. It is zero for an empty cell.
type stamp struct {
	// isRaw is true in a table with rawColumns.
	isRaw bool
	// origin identifies the keyspace, and fingerprint the values of the key.
	origin, fingerprint string
	// isLossy is true if the row gives another value unless it revises a stored one.
	isLossy bool
}

// String returns the cell. Its first letter also keeps a spreadsheet from reading it as a number.
func (s stamp) String() string {
	layout, loss := "v", ""
	if s.isRaw {
		layout = "r"
	}
	if s.isLossy {
		loss = "-x"
	}
	return layout + s.origin + "-" + s.fingerprint + loss
}

// stampParser reads the stamps of one table.
type stampParser struct {
	isRaw   bool
	pattern *regexp.Regexp
}

func newStampParser(isRaw bool) stampParser {
	return stampParser{isRaw, regexp.MustCompile(`^([vr])([0-9a-f]{8})-([0-9a-f]{16})(-x)?$`)}
}

func (p stampParser) parse(cell string) (stamp, error) {
	m := p.pattern.FindStringSubmatch(cell)
	switch {
	case cell == "":
		return stamp{}, nil
	case m == nil:
		return stamp{}, fmt.Errorf("no export has written %.40q into the column %s; export the key again, or rename the column if it is data", cell, stampColumn)
	case (m[1] == "r") != p.isRaw:
		return stamp{}, fmt.Errorf("the row is from an export with other columns; an export of whole values needs exactly %s, in this order", strings.Join(rawColumns(), ", "))
	}
	return stamp{p.isRaw, m[2], m[3], m[4] != ""}, nil
}

// originOf returns the origin in the stamps of a keyspace. A keyspace that is created again has another one.
func originOf(ctx context.Context, c *client.Client, keyspace string) (string, error) {
	var cluster schema.ClusterInfo
	if err := c.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("cluster")}, nil, &cluster); err != nil {
		return "", err
	}
	var info schema.KeyspaceInfo
	err := c.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", keyspace)}, nil, &info)
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d", cluster.ID, keyspace, info.Generation))
	return fmt.Sprintf("%x", sum[:4]), err
}

// originMatcher returns a function that sets isFromHere for the keyspace of w. It asks the cluster at the first stamp.
func originMatcher(ctx context.Context, w *Writer) func(*Record) error {
	here := sync.OnceValues(func() (string, error) { return originOf(ctx, w.client, w.keyspace.Name) })
	return func(r *Record) error {
		if r.stamp == (stamp{}) {
			return nil
		}
		origin, err := here()
		r.isFromHere = r.stamp.origin == origin
		return err
	}
}

// fingerprint identifies the bytes and content types of a key's values, in any order.
func fingerprint(values []Value) string {
	sums := make([]string, len(values))
	for i, v := range values {
		sums[i] = fmt.Sprintf("%x%q", sha256.Sum256(v.Bytes), cmp.Or(v.ContentType, mediaBytes))
	}
	slices.Sort(sums)
	sum := sha256.Sum256([]byte(strings.Join(sums, "")))
	return fmt.Sprintf("%x", sum[:8])
}

// checkStamp returns the reason why a revised record must not replace the stored versions, or nil.
func (r Record) checkStamp(stored []client.Sibling) error {
	if r.stamp == (stamp{}) {
		return nil
	}
	var live []Value
	for _, s := range slicesx.Without(stored, isDeleted) {
		live = append(live, Value{Bytes: s.Value, ContentType: s.ContentType})
	}
	switch current := fingerprint(live); {
	case r.isFromHere && current != r.stamp.fingerprint && current != fingerprint(r.Values): // an earlier run may have stored the row
		return errOutdated
	case r.stamp.isLossy && (r.row == nil || len(live) == 0):
		return errLossy
	}
	return nil
}
