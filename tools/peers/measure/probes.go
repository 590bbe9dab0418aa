package measure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	dynamo "dynamo/client"
)

const (
	// mergedKeyspace gets dynamo's exact PUTs and operations.
	mergedKeyspace = "merged"
	// A listing asks for listedKeys of the first ten imported keys. etcd would count all keys of a longer range.
	listedKeys   = 5
	listedPrefix = "imported-0000000"
	// counterKeys is the number of keys that operations change in turn.
	counterKeys = 16
)

// newKey returns a key that no other request writes.
func newKey(kind requestKind, number int) string { return fmt.Sprintf("%s-%d", kind, number) }

func (s *dynamoStore) listenAddresses() []string { return s.http }

func (s *dynamoStore) prepareProbes(ctx context.Context) error {
	s.exactContext.Store(new(""))
	return s.createKeyspace(ctx, keyspace{name: mergedKeyspace, rules: "n: sum\n"})
}

// dialNode returns a client of one node that neither retries nor keeps connections.
func (s *dynamoStore) dialNode(node int) (*dynamo.Client, error) {
	return dynamo.New(dynamo.Options{
		Endpoints:    []string{"http://" + s.http[node]},
		HTTP:         &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		RetryTimeout: -1,
	})
}

func (s *dynamoStore) checkSynced(ctx context.Context, node int) error {
	c, err := s.dialNode(node)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Do(ctx, dynamo.Request{Method: http.MethodGet, Path: "/readyz", Query: url.Values{"synced": {"true"}}})
	return err
}

func (s *dynamoStore) probe(ctx context.Context, node int, kind requestKind, number int) error {
	c, err := s.dialNode(node)
	if err != nil {
		return err
	}
	defer c.Close()
	o := dynamo.CallOptions{Timeout: probeTimeout, ContentType: jsonType}
	value := fmt.Appendf(nil, `{"n":%d}`, number)
	switch kind {
	case getRequest:
		var v dynamo.Value
		if v, err = c.Get(ctx, plainKeyspace, importedKey(0), o); err == nil && !v.Found {
			err = errors.New("key not found")
		}
	case listRequest:
		_, err = c.List(ctx, plainKeyspace, listedPrefix, "", listedKeys)
	case watchRequest:
		err = openWatch(ctx, c)
	case putRequest:
		_, err = c.Put(ctx, plainKeyspace, newKey(kind, number), value, o)
	case exactPutRequest:
		o.Context = *s.exactContext.Load()
		var written string
		if written, err = c.Put(ctx, mergedKeyspace, "exact", value, o); err == nil {
			s.exactContext.Store(&written)
		}
	case operationRequest:
		_, err = c.Apply(ctx, mergedKeyspace, newKey(kind, number%counterKeys), []byte(`{"add":{"n":1}}`), o)
	case conditionRequest:
		var r dynamo.Result
		if r, err = c.Create(ctx, plainKeyspace, newKey(kind, number), value, o); err == nil {
			err = checkExact(r.Inexact)
		}
	}
	return err
}

// openWatch watches one key until its snapshot is complete, or until the first error.
func openWatch(ctx context.Context, c *dynamo.Client) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o := dynamo.WatchOptions{Keys: []string{importedKey(0)}, Snapshot: true, OnRetry: cancel}
	for event, err := range c.Watch(ctx, plainKeyspace, o) {
		if err != nil || event.Type == dynamo.EventReady {
			return err
		}
	}
	return errors.Join(errors.New("the watch has ended"), context.Cause(ctx))
}

// listenAddresses returns nil, because etcd listens before it opens its data.
func (*etcdStore) listenAddresses() []string { return nil }

func (*etcdStore) prepareProbes(context.Context) error { return nil }

// checkSynced sends a linearizable read, which a member answers only when it is up to date.
func (s *etcdStore) checkSynced(ctx context.Context, node int) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.probe(ctx, node, getRequest, 0)
}

func (s *etcdStore) probe(ctx context.Context, node int, kind requestKind, number int) error {
	client, err := s.open(s.urls[node], probeTimeout, etcdRequestBytes)
	if err != nil {
		return err
	}
	c := etcdConn{client}
	defer c.close()
	key, value := newKey(kind, number), fmt.Appendf(nil, `{"n":%d}`, number)
	var revision int64
	switch kind {
	case getRequest:
		return c.Get(ctx, importedKey(0))
	case listRequest:
		return c.List(ctx, listedPrefix, listedKeys)
	case watchRequest:
		return c.OpenWatch(ctx, importedKey(0))
	case putRequest:
		return c.Put(ctx, key, value)
	case exactPutRequest, operationRequest:
		// etcd has neither. A client that must not lose an update reads, and then writes conditionally.
		if _, revision, err = c.GetRevision(ctx, key); err != nil {
			return err
		}
	case conditionRequest:
	}
	if revision, err = c.PutIfRevision(ctx, key, value, revision); err == nil && revision == 0 {
		return errConflict
	}
	return err
}
