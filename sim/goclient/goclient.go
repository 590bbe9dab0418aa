// Package goclient lets checkers call the shipped Go client, with its default settings, over links that delay or lose
// a write. The client chooses nodes and idempotency keys at random, so the deterministic simulator does not use it.
package goclient

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"

	"dynamo/client"
	"dynamo/sim/oracle"
)

// library is a client for one call or one round of jobs, with its link.
type library struct {
	client *client.Client
	link   *link
}

// Connect is an oracle.ConnectFunc.
func Connect(transport http.RoundTripper, hosts []string, faults *rand.Rand) (oracle.Library, error) {
	return connect(transport, hosts, faults)
}

func connect(transport http.RoundTripper, hosts []string, faults *rand.Rand) (l library, err error) {
	l.link = newLink(transport, faults)
	o := client.Options{HTTP: &http.Client{Transport: l.link}}
	for _, host := range hosts {
		o.Endpoints = append(o.Endpoints, "http://"+host)
	}
	l.client, err = client.New(o)
	return l, err
}

// Close implements oracle.Library.
func (l library) Close() oracle.Traffic {
	l.client.Close()
	return l.link.drain()
}

const jsonType = "application/json"

// Update implements oracle.Library.
func (l library) Update(ctx context.Context, key string, change func(oracle.Response) ([]byte, error)) oracle.Response {
	changeValue := func(v client.Value) ([]byte, error) { return change(readResponse(v)) }
	return writeResponse(l.client.UpdateWithOptions(ctx, oracle.Keyspace, key, changeValue, client.UpdateOptions{ContentType: jsonType}))
}

// RunJob implements oracle.JobLibrary.
func (l library) RunJob(ctx context.Context, j oracle.Job, change func(oracle.Response) ([]byte, error)) oracle.Response {
	changeValue := func(v client.Value) ([]byte, error) { return change(readResponse(v)) }
	o := client.UpdateOptions{ContentType: jsonType, IdempotencyKey: j.IdempotencyKey, FirstAttempt: j.FirstAttempt}
	return writeResponse(l.client.UpdateWithOptions(ctx, j.Keyspace, j.Key, changeValue, o))
}

// Write implements oracle.Library.
func (l library) Write(ctx context.Context, key string, q oracle.Request) oracle.Response {
	switch q.Method {
	case http.MethodDelete:
		return writeResponse(l.client.DeleteWithResult(ctx, oracle.Keyspace, key, client.CallOptions{}))
	case http.MethodPost:
		return writeResponse(l.client.Apply(ctx, oracle.Keyspace, key, q.Body, client.CallOptions{}))
	}
	return writeResponse(l.client.PutWithResult(ctx, oracle.Keyspace, key, q.Body, client.CallOptions{Replace: true, ContentType: jsonType}))
}

// Batch implements oracle.Library.
func (l library) Batch(ctx context.Context, key string, lines []oracle.Request) (responses []oracle.Response) {
	ops := map[string]client.BatchOp{http.MethodGet: client.BatchGet, http.MethodPost: client.BatchApply, http.MethodDelete: client.BatchDelete}
	var items []client.BatchItem
	for _, q := range lines {
		items = append(items, client.BatchItem{Op: ops[q.Method], Key: key, Value: q.Body})
	}
	results, _ := l.client.Batch(ctx, oracle.Keyspace, items, client.BatchOptions{}) // each result has its own error
	for i, r := range results {
		if items[i].Op == client.BatchGet && r.Err == nil {
			responses = append(responses, readResponse(r.Value))
		} else {
			responses = append(responses, writeResponse(client.Result{Inexact: r.Value.Inexact, Replayed: r.Replayed}, r.Err))
		}
	}
	return responses
}

func readResponse(v client.Value) oracle.Response {
	r := oracle.Response{Status: http.StatusOK, Body: v.Bytes, Context: v.Context, Inexact: v.Inexact, Deferred: v.Deferred}
	switch {
	case len(v.Siblings) > 0:
		r.Status = http.StatusMultipleChoices
	case !v.Found:
		r.Status = http.StatusNotFound
	}
	return r
}

func writeResponse(result client.Result, err error) oracle.Response {
	if err == nil {
		return oracle.Response{Status: http.StatusNoContent, Inexact: result.Inexact, Replayed: result.Replayed}
	}
	r := oracle.Response{Detail: err.Error(), MaybeStored: client.MaybeStored(err)}
	if e, ok := errors.AsType[*client.Error](err); ok {
		r.Status, r.Code = e.Status, e.Code
	}
	return r
}
