package bulk

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/marks"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/node/api/httptext"
	"dynamo/node/merging/conflict"
	"dynamo/node/schema"
)

// Exporter writes the values of a keyspace in key order.
type Exporter struct {
	Client           *client.Client
	Meter            *progress.Meter
	Keyspace, Prefix string
	// Format is NDJSON by default.
	Format string
	Gzip   bool
	// Summary counts the keys that have been exported.
	Summary ExportSummary

	// after is the last key that an interrupted export has written.
	after string
	// onIncomplete, if not nil, is called before the first keys of an incomplete listing are written.
	onIncomplete func() error
	// gap, if not empty, says why the cluster may have writes that no listing shows.
	gap string
	// readQuorum is the R of the listings, or 0 for that of the keyspace.
	readQuorum int
}

// ErrIncomplete reports an export that has written all that it could read, but may lack acknowledged writes.
var ErrIncomplete = errors.New("the export may lack writes")

// ExportSummary is the outcome of an export.
type ExportSummary struct {
	Keys int64 `json:"keys"`
	// Conflicts counts the keys with unmerged siblings.
	Conflicts int64 `json:"conflicts"`
	// Inexact counts the keys whose value has a mark. A resumed export counts only those that it has read itself.
	Inexact int64 `json:"inexact,omitempty"`
	// Incomplete is the reason why keys may be missing or out of date, such as "partial", or empty.
	Incomplete string `json:"incomplete,omitempty"`
}

// Export writes to out. After ErrIncomplete, the output is well-formed.
func (e *Exporter) Export(ctx context.Context, out io.Writer) error {
	if err := e.write(ctx, out); err != nil {
		return err
	}
	return e.checkComplete()
}

func (e *Exporter) checkComplete() error {
	if e.Summary.Incomplete == "" {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrIncomplete, cmp.Or(e.gap, marks.OfListing(e.Summary.Incomplete)))
}

// recordMark records the mark of a page, which may be empty.
func (e *Exporter) recordMark(inexact string) error {
	if inexact == "" || e.Summary.Incomplete != "" {
		return nil
	}
	e.Summary.Incomplete = inexact
	if e.onIncomplete == nil {
		return nil
	}
	return e.onIncomplete()
}

func (e *Exporter) write(ctx context.Context, out io.Writer) (err error) {
	if e.Gzip {
		z := gzip.NewWriter(out)
		out = z
		defer func() {
			if err == nil { // without its trailer, a failed export cannot pass as complete
				err = z.Close()
			}
		}()
	}
	w := bufio.NewWriterSize(out, 64<<10)
	switch e.Format {
	case FormatCSV:
		err = e.writeCSV(ctx, w)
	case FormatJSON:
		err = e.writeArray(ctx, w)
	default:
		encoder := newEncoder(w)
		err = e.each(ctx, func(l batchLine) error { return encoder.Encode(l) })
	}
	return cmp.Or(err, w.Flush())
}

func (e *Exporter) writeArray(ctx context.Context, w *bufio.Writer) error {
	separator := "\n"
	w.WriteString("[")
	err := e.each(ctx, func(l batchLine) error {
		b, err := json.Marshal(l)
		if err == nil {
			_, err = fmt.Fprintf(w, "%s%s", separator, b)
		}
		separator = ",\n"
		return err
	})
	if err == nil {
		_, err = w.WriteString("\n]\n")
	}
	return err
}

// listedKey is an entry of a listing: one value, or siblings.
type listedKey struct {
	jsonKey
	Value
	Siblings      []client.Sibling `json:"siblings"`
	ResolverError string           `json:"resolver_error"`
	Inexact       string           `json:"inexact"`
	Deferred      int              `json:"deferred"`
}

// values returns the key's values, oldest first.
func (k listedKey) values() (values []Value) {
	if k.Bytes != nil {
		return []Value{k.Value}
	}
	slices.SortStableFunc(k.Siblings, func(a, b client.Sibling) int { return a.Time.Compare(b.Time) })
	for _, s := range k.Siblings {
		if !s.Deleted {
			values = append(values, Value{Bytes: s.Value, ContentType: s.ContentType, Expires: s.Expires, Meta: s.Meta})
		}
	}
	return values
}

// each calls emit for every value, and for every sibling of a key in conflict.
func (e *Exporter) each(ctx context.Context, emit func(batchLine) error) error {
	if err := e.startMeter(ctx); err != nil {
		return err
	}
	var keyspace schema.KeyspaceInfo
	if err := e.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", e.Keyspace)}, nil, &keyspace); err != nil {
		return err
	}
	if err := e.checkMembers(ctx, keyspace); err != nil {
		return err
	}
	for after := httptext.EncodeCursor([]byte(e.after)); ; {
		page, err := e.list(ctx, after)
		if err != nil {
			return err
		}
		if err := e.recordMark(page.Inexact); err != nil {
			return err
		}
		for _, k := range page.Keys {
			e.Summary.Keys++
			if len(k.Siblings) > 0 {
				e.Summary.Conflicts++
			}
			e.reportMarks(k)
			for _, v := range k.values() {
				if keyspace.TTL > 0 && v.Expires.IsZero() {
					v.TTL = json.RawMessage("0") // or an import would apply the default
				}
				if err := emit(batchLine{Op: "put", jsonKey: k.jsonKey, Value: v}); err != nil {
					return err
				}
			}
		}
		e.Meter.Add(len(page.Keys), int64(len(page.Keys)))
		after = page.Next
		if after == "" {
			return nil
		}
	}
}

// reportMarks counts and prints the marks of a key. The file cannot have them, because it must be a valid batch.
func (e *Exporter) reportMarks(k listedKey) {
	warnings := marks.OfValue(client.Value{Inexact: k.Inexact, Deferred: k.Deferred, Siblings: k.Siblings})
	if len(warnings) > 0 {
		e.Summary.Inexact++
		printMarks(e.Meter, e.Summary.Inexact, k.key(), warnings)
	}
}

func (e *Exporter) startMeter(ctx context.Context) error {
	if e.Prefix != "" {
		return nil // the number of keys is not known
	}
	var info struct{ Stats schema.KeyspaceCounts }
	req := client.Request{Method: "GET", Path: client.Path("keyspaces", e.Keyspace), Query: url.Values{"stats": {"true"}}}
	err := e.Client.JSONIdempotent(ctx, req, nil, &info)
	e.Meter.Start(int64(info.Stats.Keys) - e.Summary.Keys)
	return err
}

// listedPage is a page of a listing.
type listedPage struct {
	Keys []listedKey
	Next string
	// Inexact is the reason why keys may be missing or out of date, or empty.
	Inexact string
}

// list returns one page. It waits for a node that is still compiling the keyspace's resolver.
func (e *Exporter) list(ctx context.Context, after string) (listedPage, error) {
	query := url.Values{"values": {"true"}, "limit": {"1000"}, "sloppy": {"false"}, "prefix": {e.Prefix}, "after": {after}}
	if e.readQuorum != 0 {
		query.Set("r", strconv.Itoa(e.readQuorum))
	}
	for backoff := e.Client.Backoff(); ; {
		var page listedPage
		err := e.Client.JSONIdempotent(ctx, client.Request{Method: "GET", Path: client.Path("kv", e.Keyspace), Query: query}, nil, &page)
		if slices.ContainsFunc(page.Keys, func(k listedKey) bool { return k.Inexact == marks.Partial }) {
			page.Inexact = marks.Partial
		}
		pending := slices.ContainsFunc(page.Keys, func(k listedKey) bool { return k.ResolverError == conflict.CodePending })
		if err != nil || !pending || !backoff.Wait(ctx) {
			return page, err
		}
	}
}
