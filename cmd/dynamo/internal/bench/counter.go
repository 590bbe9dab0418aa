package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"dynamo/client"
	"dynamo/node/problem"
)

// Values of bench --writes. The last two increment the counter in {"count":N}.
const (
	WritesPut             = "put"
	WritesOperation       = "operation"
	WritesReadModifyWrite = "read-modify-write"
)

func (w *worker) incrementByOperation(ctx context.Context, key string) error {
	_, err := w.cl.Apply(ctx, w.Keyspace, key, []byte(`{"add":{"count":1}}`), w.Call)
	return err
}

// incrementByPut starts again if another write was first, until ctx ends.
func (w *worker) incrementByPut(ctx context.Context, key string) error {
	for {
		err := w.tryIncrementByPut(ctx, key)
		if e, ok := errors.AsType[*client.Error](err); !ok || !w.IsLWW || e.Code != string(problem.StaleContext) {
			return err
		}
	}
}

func (w *worker) tryIncrementByPut(ctx context.Context, key string) error {
	v, err := w.cl.Get(ctx, w.Keyspace, key, w.Call)
	if err != nil {
		return err
	}
	if len(v.Siblings) > 0 {
		return fmt.Errorf("%s has %d siblings: %s", key, len(v.Siblings), w.SiblingReason(v))
	}
	var counter struct{ Count int64 }
	if v.Found {
		if err := json.Unmarshal(v.Bytes, &counter); err != nil {
			return fmt.Errorf("%s is not a counter; use an empty keyspace: %w", key, err)
		}
	}
	o := w.Call
	o.Context, o.ContentType = v.Context, "application/json"
	_, err = w.cl.Put(ctx, w.Keyspace, key, fmt.Appendf(nil, `{"count":%d}`, counter.Count+1), o)
	return err
}
