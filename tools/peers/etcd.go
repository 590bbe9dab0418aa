package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"dynamo/tools/peers/measure"
)

type etcdClient struct{ *clientv3.Client }

func dialEtcd(url string, timeout time.Duration, requestBytes int) (measure.EtcdClient, error) {
	// By default, gRPC waits a second or more between attempts to reconnect, which would count in incidents.
	const reconnectWait = 100 * time.Millisecond
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: reconnectWait, Multiplier: 1, MaxDelay: reconnectWait},
		MinConnectTimeout: timeout,
	})
	c, err := clientv3.New(clientv3.Config{
		Endpoints:          []string{url},
		DialTimeout:        timeout,
		DialOptions:        []grpc.DialOption{reconnect},
		MaxCallSendMsgSize: requestBytes,
		Logger:             zap.NewNop(),
	})
	return etcdClient{c}, err
}

func (c etcdClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.Client.Put(ctx, key, string(value))
	return err
}

func (c etcdClient) Get(ctx context.Context, key string) error {
	return c.getExisting(ctx, key)
}

func (c etcdClient) GetSerializable(ctx context.Context, key string) error {
	return c.getExisting(ctx, key, clientv3.WithSerializable())
}

func (c etcdClient) getExisting(ctx context.Context, key string, options ...clientv3.OpOption) error {
	response, err := c.Client.Get(ctx, key, options...)
	if err == nil && len(response.Kvs) == 0 {
		return errors.New("key not found")
	}
	return err
}

func (c etcdClient) PutAll(ctx context.Context, keys []string, values [][]byte) error {
	puts := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		puts[i] = clientv3.OpPut(key, string(values[i]))
	}
	_, err := c.Txn(ctx).Then(puts...).Commit()
	return err
}

func (c etcdClient) GetRevision(ctx context.Context, key string) ([]byte, int64, error) {
	response, err := c.Client.Get(ctx, key)
	if err != nil || len(response.Kvs) == 0 {
		return nil, 0, err
	}
	return response.Kvs[0].Value, response.Kvs[0].ModRevision, nil
}

func (c etcdClient) PutIfRevision(ctx context.Context, key string, value []byte, revision int64) (int64, error) {
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
	response, err := c.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil || !response.Succeeded {
		return 0, err
	}
	return response.Header.Revision, nil
}

func (c etcdClient) List(ctx context.Context, prefix string, limit int64) error {
	_, err := c.Client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(limit), clientv3.WithKeysOnly())
	return err
}

func (c etcdClient) OpenWatch(ctx context.Context, key string) error {
	snapshot, err := c.Client.Get(ctx, key)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	response := <-c.Watch(ctx, key, clientv3.WithRev(snapshot.Header.Revision+1), clientv3.WithCreatedNotify())
	if !response.Created {
		return errors.Join(errors.New("the watch was not created"), response.Err())
	}
	return nil
}
