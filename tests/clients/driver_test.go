package clients

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// command is the input of all drivers.
type command struct {
	Op, KS, Key, Value, Base, Type string
	TTL                            float64
	Meta                           *client.Metadata
	Replace                        bool
	IfAbsent                       bool
	IdempotencyKey                 string
	// Age is the number of seconds since the first attempt of an operation, a put or a batch.
	Age int
	// Context sends the context of the last get.
	Context bool
	// IfMatch makes a put or delete conditional on the ETag of the last get.
	IfMatch bool
	// Strict sends sloppy=false. The proxy refuses the command's requests without it.
	Strict bool
	// Merge makes an update start from the greatest sibling.
	Merge bool
	// Times runs the command that many times concurrently.
	Times int
	// Until is the content of the keyspace that a watch waits for.
	Until map[string]string
	// New ends the previous watch and starts one, of Keys if there are any.
	New  bool
	Keys []string
	// FailToken makes the token function fail during the command.
	FailToken bool
	// Via is "silent", "stall" or "slow": the command goes once to that path of the first endpoint, with
	// a timeout of shortTimeout. With "slow", the timeout for long calls is not shortened.
	Via string
	// Items are the requests of a batch. The key "binary" stands for one that is not UTF-8.
	Items []command
	// NoRetry is the option of a batch.
	NoRetry bool
	// RawContext is the context of a batch item.
	RawContext string
	// Options are those of a keyspace.
	Options schema.KeyspaceChange
	// These fields describe an upload. Value is then a sample operation.
	Rules, Script, Module, Config, Builtin, Check string
	// Values are samples, or the siblings of a trial merge whose ancestor is Base.
	Values []string
	// Candidate makes an upload a candidate. Other commands then use the last upload.
	Candidate bool
	Version   int
}

func (cmd command) firstAttempt() time.Time {
	if cmd.Age == 0 {
		return time.Time{}
	}
	return time.Now().Add(-time.Duration(cmd.Age) * time.Second)
}

type goDriver struct {
	client    *client.Client
	endpoints []string
	uploaded  string
	context   string
	etag      string
	undecided *client.UndecidedError
	calls     atomic.Int64
	nextEvent func() (client.Event, error, bool)
	stopWatch func()
	mirror    map[string]string
	// tokens counts the calls of the token function.
	tokens    atomic.Int64
	failToken atomic.Bool
}

func (d *goDriver) newToken(context.Context) (string, error) {
	if d.failToken.Load() {
		return "", errors.New("the login service is down")
	}
	return fmt.Sprint(token, "#", d.tokens.Add(1)), nil
}

func newGoDriver(ctx context.Context, t *testing.T, endpoints []string) driver {
	d := &goDriver{endpoints: endpoints}
	o := client.Options{Endpoints: endpoints, TokenFunc: d.newToken, RetryTimeout: testcluster.Timeout}
	if len(endpoints) == 1 {
		o = client.Options{Endpoints: endpoints, Token: token}
	}
	c, err := client.New(o)
	assert.OK(t, err)
	d.client = c
	return d.start(ctx, t)
}

// start returns the function that runs commands with d.client.
func (d *goDriver) start(ctx context.Context, t *testing.T) driver {
	d.stopWatch = func() {}
	t.Cleanup(func() { d.stopWatch() })
	return func(text string) result {
		var cmd command
		assert.OK(t, json.Unmarshal([]byte(text), &cmd))
		d.failToken.Store(cmd.FailToken)
		tokensBefore := d.tokens.Load()
		var others errgroup.Group
		for range cmd.Times - 1 {
			others.Go(func() error { return d.run(ctx, cmd, result{}) })
		}
		r := result{}
		if err := cmp.Or(d.run(ctx, cmd, r), others.Wait()); err != nil {
			d.undecided, _ = errors.AsType[*client.UndecidedError](err)
			r["error"], r["message"] = errorCode(err), err.Error()
			if r["error"] == "undecided" && slices.Contains([]string{"get", "scan", "keyspace"}, cmd.Op) {
				r["error"] = "unreachable" // MaybeStored is defined only for writes
			}
		}
		r["calls"] = d.calls.Swap(0)
		r["tokens"] = d.tokens.Load() - tokensBefore
		encoded, err := json.Marshal(r) // for the same types as in the results of other drivers
		assert.OK(t, cmp.Or(err, json.Unmarshal(encoded, &r)))
		return r
	}
}

func errorCode(err error) string {
	_, offersRetry := errors.AsType[*client.UndecidedError](err)
	if client.IsRetryTooLate(err) && client.MaybeStored(err) && !offersRetry {
		return "retry_too_late"
	}
	if client.MaybeStored(err) {
		return "undecided"
	}
	if errors.Is(err, client.ErrBatchStopped) {
		return "batch_stopped"
	}
	if errors.Is(err, client.ErrTokenUnavailable) {
		return "token_unavailable"
	}
	if _, ok := errors.AsType[*client.ConflictError](err); ok {
		return "siblings"
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		return cmp.Or(e.Code, "bad_response")
	}
	return "unreachable"
}

func (d *goDriver) clientFor(cmd command) (*client.Client, error) {
	if cmd.Via == "" {
		return d.client, nil
	}
	o := client.Options{Endpoints: []string{d.endpoints[0] + "/" + cmd.Via}, Token: token, RetryTimeout: -1}
	if cmd.Via != "slow" {
		o.AttemptTimeout = shortTimeout
	}
	return client.New(o)
}

func (d *goDriver) run(ctx context.Context, cmd command, r result) error {
	c, err := d.clientFor(cmd)
	if err != nil {
		return err
	}
	o := client.CallOptions{
		ContentType: cmd.Type, TTL: time.Duration(cmd.TTL * float64(time.Second)), Meta: cmd.Meta,
		IfNoneMatch: cmd.IfAbsent, Replace: cmd.Replace, ReturnValue: cmd.Op != "put", IdempotencyKey: cmd.IdempotencyKey,
		Strict: cmd.Strict, FirstAttempt: cmd.firstAttempt(),
	}
	if cmd.IfMatch {
		o.IfMatch = d.etag
	}
	if cmd.Context {
		o.Context = d.context
	}
	var written client.Result
	value := []byte(cmd.Value)
	switch cmd.Op {
	case "get":
		v, err := c.Get(ctx, cmd.KS, cmd.Key, o)
		d.context, d.etag = v.Context, v.ETag
		describe(v, r)
		return err
	case "put":
		written, err = c.PutWithResult(ctx, cmd.KS, cmd.Key, value, o)
	case "create":
		written, err = c.Create(ctx, cmd.KS, cmd.Key, value, o)
	case "cas":
		written, err = c.CompareAndSet(ctx, cmd.KS, cmd.Key, d.etag, value, o)
	case "delete":
		written, err = c.DeleteWithResult(ctx, cmd.KS, cmd.Key, o)
	case "apply":
		written, err = c.Apply(ctx, cmd.KS, cmd.Key, value, o)
	case "patch":
		written, err = c.Patch(ctx, cmd.KS, cmd.Key, value, o)
	case "change":
		written, err = c.ApplyChange(ctx, cmd.KS, cmd.Key, []byte(cmd.Base), value, o)
	case "retry":
		written, err = d.undecided.Retry(ctx)
	case "update":
		options := client.UpdateOptions{ContentType: o.ContentType, TTL: o.TTL, Strict: o.Strict}
		options.IdempotencyKey, options.FirstAttempt = o.IdempotencyKey, o.FirstAttempt
		if cmd.Merge {
			options.Merge = func(s []client.Sibling) ([]byte, error) { return []byte(slices.Max(texts(s))), nil }
		}
		written, err = c.UpdateWithOptions(ctx, cmd.KS, cmd.Key, d.increment, options)
	case "scan":
		var entries []string
		inexact, marked := "", 0
		for e, err := range c.Scan(ctx, cmd.KS, client.ScanOptions{Values: true, PageSize: 2, Strict: o.Strict, Inexact: &inexact}) {
			if err != nil {
				return err
			}
			entries = append(entries, e.Key+"="+string(e.Value.Bytes))
			if e.Inexact != "" {
				marked++
			}
		}
		maps.Copy(r, result{"entries": entries, "scanInexact": inexact, "markedEntries": marked})
	case "watch":
		r["resets"], err = d.watch(ctx, cmd)
	case "batch":
		runBatch(ctx, c, cmd, r)
	default:
		return d.runAdmin(ctx, c, cmd, r)
	}
	r["replayed"] = written.Replayed
	r["deferred"] = written.Deferred
	if written.Inexact != "" {
		r["inexact"] = written.Inexact
	}
	if written.Value != nil {
		describe(*written.Value, r)
	}
	return err
}

func (d *goDriver) increment(v client.Value) ([]byte, error) {
	d.calls.Add(1)
	document := map[string]int{}
	if v.Found {
		if err := json.Unmarshal(v.Bytes, &document); err != nil {
			return nil, err
		}
	}
	document["n"]++
	return json.Marshal(document)
}

func (d *goDriver) watch(ctx context.Context, cmd command) (resets int, _ error) {
	if cmd.New {
		d.stopWatch()
		d.nextEvent, d.stopWatch = iter.Pull2(d.client.Watch(ctx, cmd.KS, client.WatchOptions{Keys: cmd.Keys, Snapshot: true, Values: true}))
		d.mirror = map[string]string{}
	}
	for {
		e, err, _ := d.nextEvent()
		switch {
		case err != nil:
			return resets, err
		case e.Type == client.EventReset:
			resets++
			clear(d.mirror)
		case e.Type == client.EventChange && e.Value.Found:
			d.mirror[e.Key] = string(e.Value.Bytes)
		case e.Type == client.EventChange:
			delete(d.mirror, e.Key)
		}
		if e.Cursor != "" && maps.Equal(d.mirror, cmd.Until) {
			return resets, nil
		}
	}
}

func describe(v client.Value, r result) {
	maps.Copy(r, result{
		"found": v.Found, "value": string(v.Bytes), "siblings": texts(v.Siblings), "type": v.ContentType,
		"valueInexact": v.Inexact, "etag": v.ETag, "meta": v.Meta, "hoursLeft": math.Round(time.Until(v.Expires).Hours()),
	})
}

func texts(siblings []client.Sibling) (sorted []string) {
	for _, s := range siblings {
		sorted = append(sorted, string(s.Value))
	}
	slices.Sort(sorted)
	return sorted
}
