package bulk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/cmd/dynamo/internal/retry"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

const (
	batchRecords = 500
	batchBytes   = 1 << 20
	// maxPrintedRefusals bounds the refusals that are printed. The rest are only counted.
	maxPrintedRefusals = 100
)

// Counts are the outcomes of records.
type Counts struct {
	Written int64 `json:"written"`
	// Unchanged counts the keys that were skipped because they already had the value or, with
	// OnlyMissing, any value.
	Unchanged int64 `json:"unchanged"`
	Expired   int64 `json:"expired"`
	Refused   int64 `json:"refused"`
}

// String returns the counts for a summary line.
func (c Counts) String() string {
	s := fmt.Sprintf("%d written, %d unchanged, %d refused", c.Written, c.Unchanged, c.Refused)
	if c.Expired > 0 {
		s += fmt.Sprintf(", %d expired", c.Expired)
	}
	return s
}

// Writer sets keys to given values with ordinary writes. It is safe for concurrent use on
// different keys.
type Writer struct {
	// OnlyMissing skips keys that have a value.
	OnlyMissing bool
	// InterruptedRun is the start time of an interrupted earlier run with OnlyMissing, or zero. That
	// run may have written only some siblings of a key. Such a key is recognized by the timestamps of
	// its siblings, and still counts as missing.
	InterruptedRun time.Time

	client   *retry.Client
	keyspace schema.KeyspaceInfo
	meter    *progress.Meter
	warnLWW  sync.Once
	mu       struct {
		sync.Mutex
		counts Counts
	}
}

// NewWriter returns a Writer for an existing keyspace.
func NewWriter(ctx context.Context, c *retry.Client, keyspace string, meter *progress.Meter) (*Writer, error) {
	w := &Writer{client: c, meter: meter}
	err := c.JSON(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", keyspace)}, nil, &w.keyspace)
	return w, err
}

// Counts returns the outcomes so far.
func (w *Writer) Counts() Counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.counts
}

func (w *Writer) increment(counter *int64) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	*counter++
	return *counter
}

// Refuse counts and reports a record that cannot be stored.
func (w *Writer) Refuse(err error) { printRefusal(w.meter, w.increment(&w.mu.counts.Refused), err) }

func printRefusal(meter *progress.Meter, number int64, err error) {
	if number <= maxPrintedRefusals {
		meter.Printf("refused: %v", err)
	} else if number == maxPrintedRefusals+1 {
		meter.Printf("further refusals are only counted")
	}
}

func (w *Writer) refuseRecord(r Record, reason string) {
	err := fmt.Errorf("key %.100q: %s", r.Key, reason)
	if r.Line > 0 {
		err = fmt.Errorf("line %d: %w", r.Line, err)
	}
	w.Refuse(err)
}

func (w *Writer) mergesChanges() bool { return w.keyspace.Ancestors && w.keyspace.Resolver != "" }

// Write stores records with distinct keys. A record that the cluster refuses is counted and
// reported, and is not an error.
func (w *Writer) Write(ctx context.Context, records []Record) error {
	for batch := range slices.Chunk(w.admit(records), batchRecords) {
		if err := w.writeBatch(ctx, batch); err != nil {
			return err
		}
	}
	w.meter.Add(len(records), 0)
	return nil
}

// admit returns the records that fit the keyspace, without their expired values.
func (w *Writer) admit(records []Record) (admitted []Record) {
	now := time.Now()
	expired := func(v Value) bool { return !v.Expires.IsZero() && !v.Expires.After(now) }
	for _, r := range records {
		if len(r.Values) > 1 && w.keyspace.Conflict == "lww" {
			r.Values = r.Values[len(r.Values)-1:]
			w.warnLWW.Do(func() {
				w.meter.Warnf("keyspace %s keeps no siblings: keys with several values, such as %.100q, get the last one", w.keyspace.Name, r.Key)
			})
		}
		isDelete := len(r.Values) == 0
		r.Values = slices.DeleteFunc(slices.Clone(r.Values), expired)
		switch {
		case len(r.Values) == 0 && !isDelete:
			w.increment(&w.mu.counts.Expired)
		case slices.ContainsFunc(r.Values, func(v Value) bool { return len(v.Bytes) > w.keyspace.MaxValueBytes }):
			w.refuseRecord(r, fmt.Sprintf("the value is too large: max_value_bytes is %d", w.keyspace.MaxValueBytes))
		default:
			admitted = append(admitted, r)
		}
	}
	return admitted
}

func (w *Writer) writeBatch(ctx context.Context, records []Record) error {
	reads := make([]batchLine, len(records))
	for i, r := range records {
		reads[i] = batchLine{Op: "get", jsonKey: newJSONKey(r.Key)}
	}
	writes := make([][]batchLine, len(records))
	err := w.send(ctx, w.readQuery(), reads, func(i int, current batchResult) {
		writes[i] = w.planWrites(records[i], current)
	})
	if err != nil {
		return err
	}

	lines := slices.Concat(writes...)
	refusals := make(map[string]string)
	err = w.send(ctx, nil, lines, func(i int, result batchResult) {
		if result.Code != "" {
			refusals[lines[i].key()] = result.reason()
		}
	})
	if err != nil {
		return err
	}
	for i, r := range records {
		if reason, ok := refusals[r.Key]; ok {
			w.refuseRecord(r, reason)
		} else if len(writes[i]) > 0 {
			w.increment(&w.mu.counts.Written)
		}
	}
	return nil
}

func (w *Writer) readQuery() url.Values {
	q := url.Values{"sloppy": {"false"}, "r": {strconv.Itoa(max(w.keyspace.R, w.keyspace.N/2+1))}}
	if w.mergesChanges() {
		// The read may miss the same write by an interrupted or concurrent import. With shared_context,
		// both imports get the same causal context, so the cluster treats our write as a retry of the
		// other instead of applying the change twice.
		q.Set("shared_context", "true")
	}
	return q
}

// planWrites returns the lines that take a key from its current state to r.
func (w *Writer) planWrites(r Record, current batchResult) (lines []batchLine) {
	switch {
	case current.Code != "" && current.Code != problem.NotFound:
		w.refuseRecord(r, current.reason())
	case !w.needsWrite(r.Values, current.readResult):
		w.increment(&w.mu.counts.Unchanged)
	case len(r.Values) > 1 && w.mergesChanges():
		// For example, under the rule "sum", the siblings 6 and 7 written over 100 would count as
		// changes of -94 and -93, and merge to -87.
		w.refuseRecord(r, "the resolver would apply each of the unmerged siblings as a change; merge them first")
	case len(r.Values) == 0:
		lines = append(lines, batchLine{Op: "delete", jsonKey: newJSONKey(r.Key), Context: current.Context})
	default:
		for _, v := range r.Values { // one context for all, so that they become siblings
			lines = append(lines, batchLine{Op: "put", jsonKey: newJSONKey(r.Key), Value: v, Context: current.Context})
		}
	}
	return lines
}

func (w *Writer) needsWrite(wanted []Value, current readResult) bool {
	stored := current.versions()
	for _, s := range stored {
		if !slices.ContainsFunc(wanted, s.sameContent) {
			return !w.OnlyMissing
		}
		if w.OnlyMissing && (w.InterruptedRun.IsZero() || s.Time.Before(w.InterruptedRun)) {
			return false
		}
	}
	for _, v := range wanted {
		if !slices.ContainsFunc(stored, func(s version) bool { return v.storedAs(s.Value) }) {
			return true
		}
	}
	return len(current.Siblings) > len(wanted)
}

// batchResult is a line of a batch response.
type batchResult struct {
	readResult
	Status    int          `json:"status"`
	Code      problem.Code `json:"code"`
	Detail    string       `json:"detail"`
	Retryable bool         `json:"retryable"`
}

func (r batchResult) reason() string { return fmt.Sprintf("%s: %s", r.Code, r.Detail) }

// clusterFailure reports whether the line failed for a reason other than its content.
func (r batchResult) clusterFailure() bool {
	return r.Status >= 500 || r.Code == problem.KeyspaceUnknown || r.Code == problem.TooLarge && r.Retryable
}

// send sends lines in batch requests and calls handle with the final result of each. Lines that fail
// because of the cluster are resent unchanged, so that the cluster recognizes them as retries.
func (w *Writer) send(ctx context.Context, query url.Values, lines []batchLine, handle func(int, batchResult)) error {
	pending := make([]int, len(lines))
	for i := range pending {
		pending[i] = i
	}
	backoff, limit := w.client.Backoff(), batchRecords
	for len(pending) > 0 {
		var body bytes.Buffer
		sent := 0
		for e := newEncoder(&body); sent < min(len(pending), limit) && body.Len() < 2*batchBytes; sent++ {
			if err := e.Encode(lines[pending[sent]]); err != nil {
				return err
			}
		}
		resp, err := w.client.Do(ctx, client.Request{Method: "POST", Path: client.Path("kv", w.keyspace.Name), Query: query, Body: body.Bytes()})
		if e, ok := errors.AsType[*client.Error](err); ok && e.Status == 413 && sent > 1 {
			limit = sent / 2 // batch_lines or a proxy allows less
			continue
		}
		if err != nil {
			return err
		}
		var failure error
		failed, results := 0, json.NewDecoder(bytes.NewReader(resp))
		for _, i := range pending[:sent] {
			var r batchResult
			if err := results.Decode(&r); err != nil {
				return fmt.Errorf("decode the batch response: %w", err)
			}
			if r.clusterFailure() {
				failure = fmt.Errorf("key %.100q: %s", lines[i].key(), r.reason())
				failed, pending = failed+1, append(pending, i)
			} else {
				handle(i, r)
			}
		}
		if pending = pending[sent:]; failed < sent {
			backoff = w.client.Backoff()
		} else if !backoff.Wait(ctx) {
			return failure
		}
	}
	return nil
}
