package mirror

import (
	"context"
	"errors"

	"dynamo/node/assembly"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
)

// Snapshot returns the keys with a prefix as the snapshot of a watch through n shows them, and its mark.
func Snapshot(ctx context.Context, n *assembly.Node, keyspace, prefix string) (_ map[string]coordinator.Response, inexact string, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := n.Feed().Open(ctx, feed.Request{Keyspace: keyspace, Prefix: []byte(prefix), Snapshot: true, Values: true})
	if err != nil {
		return nil, "", err
	}
	s := &snapshotSink{keys: make(map[string]coordinator.Response)}
	err = stream.Run(ctx, cancel, s)
	if !s.isReady {
		return nil, "", errors.Join(errors.New("mirror: the stream ended during its snapshot"), err)
	}
	return s.keys, s.inexact, nil
}

// snapshotSink receives the events of a snapshot, and then ends the stream.
type snapshotSink struct {
	keys    map[string]coordinator.Response
	inexact string
	isReady bool
}

func (s *snapshotSink) Changes(events []*feed.Event, _ string) error {
	for _, e := range events {
		s.keys[string(e.Key)] = e.State.Response
	}
	return nil
}

func (s *snapshotSink) Ready(_ string, data schema.ReadyEvent) error {
	s.isReady, s.inexact = true, data.Inexact
	return context.Canceled
}

func (*snapshotSink) Progress(string, schema.ProgressEvent) error { return nil }
