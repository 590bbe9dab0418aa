package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/internal/assert"
	"dynamo/node/model/wire"
)

const benchCallers = 64

// inParallel runs call b.N times from 64 goroutines.
func inParallel(b *testing.B, call func() error) {
	b.Helper()
	assert.OK(b, call())
	b.ReportAllocs()
	b.ResetTimer()
	before := cpuTime(b)
	done := make(chan error, benchCallers)
	var left atomic.Int64
	left.Store(int64(b.N))
	for range benchCallers {
		go func() {
			for left.Add(-1) >= 0 {
				if err := call(); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
	}
	for range benchCallers {
		if err := <-done; err != nil {
			b.Error(err)
		}
	}
	b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
}

// cpuTime returns the CPU time of this process. It covers both ends of a call and is less sensitive
// to other processes than wall time.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	assert.OK(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// benchHandler returns a handler that acknowledges wire.Apply and replies to wire.Read with object.
func benchHandler(object []byte) handlerFunc {
	return func(_ context.Context, _ string, m wire.Message) (wire.Message, error) {
		if m.Kind() == wire.KindApply {
			return &wire.Ack{}, nil
		}
		return &wire.ReadReply{Object: object}, nil
	}
}

func benchMessages() (object []byte, requests []wire.Message) {
	object = bytes.Repeat([]byte("x"), 1<<10)
	target := wire.Target{Keyspace: "carts", KeyspaceID: 7, Key: []byte("customer/4711")}
	return object, []wire.Message{&wire.Apply{Target: target, Object: object}, &wire.Read{Target: target, WantObject: true}}
}

// BenchmarkTransport compares the peer protocol with fasthttp carrying the same messages. Both run
// over loopback with 64 concurrent callers and a deadline on every call.
func BenchmarkTransport(b *testing.B) {
	object, requests := benchMessages()
	for _, m := range requests {
		b.Run(fmt.Sprintf("%s/own", m.Kind()), func(b *testing.B) { benchOwn(b, object, m) })
		b.Run(fmt.Sprintf("%s/fasthttp", m.Kind()), func(b *testing.B) { benchFastHTTP(b, object, m) })
	}
}

func benchOwn(b *testing.B, object []byte, m wire.Message) {
	f := &tcpFabric{}
	listen := func(id string) *TCP {
		n, err := Listen(f.options(nodeSpec{id: id, handler: benchHandler(object)}))
		assert.OK(b, err)
		b.Cleanup(func() { n.Close() })
		return n
	}
	n1, n2 := listen("n1"), listen("n2")
	f.addrs = map[string]string{"n2": n2.Addr().String()}
	inParallel(b, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_, err := n1.Call(ctx, "n2", m)
		return err
	})
}

func benchFastHTTP(b *testing.B, object []byte, m wire.Message) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(b, err)
	handler := benchHandler(object)
	server := &fasthttp.Server{
		NoDefaultServerHeader: true, NoDefaultDate: true, NoDefaultContentType: true,
		Handler: func(rc *fasthttp.RequestCtx) {
			timeout := binary.BigEndian.Uint32(rc.Request.Header.Peek("T"))
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(timeout)*time.Millisecond)
			defer cancel()
			// fasthttp reuses the body, but the handler may retain the message.
			m, err := wire.Decode(wire.Kind(rc.Path()[1]-'a'), bytes.Clone(rc.PostBody()))
			if err != nil {
				rc.Error(err.Error(), fasthttp.StatusBadRequest)
				return
			}
			reply, err := handler(ctx, "n1", m)
			if err != nil {
				rc.Error(err.Error(), fasthttp.StatusInternalServerError)
				return
			}
			rc.Response.SetBodyRaw(reply.AppendTo(nil))
		},
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	b.Cleanup(func() {
		if err := server.Shutdown(); err != nil {
			b.Error(err)
		}
		<-served
	})
	client := &fasthttp.HostClient{
		Addr: l.Addr().String(), MaxConns: benchCallers, NoDefaultUserAgentHeader: true,
		DisableHeaderNamesNormalizing: true, DisablePathNormalizing: true,
	}
	uri := "http://n2/" + string(rune('a'+m.Kind()))
	timeout := string(binary.BigEndian.AppendUint32(nil, 0x61626364))
	inParallel(b, func() error {
		request, response := fasthttp.AcquireRequest(), fasthttp.AcquireResponse()
		defer fasthttp.ReleaseRequest(request)
		defer fasthttp.ReleaseResponse(response)
		request.SetRequestURI(uri)
		request.Header.SetMethod("POST")
		request.Header.Set("T", timeout)
		request.SetBodyRaw(m.AppendTo(nil))
		if err := client.DoTimeout(request, response, 2*time.Second); err != nil {
			return err
		}
		if response.StatusCode() != fasthttp.StatusOK {
			return fmt.Errorf("status %d", response.StatusCode())
		}
		_, err := wire.Decode(m.Kind().Reply(), bytes.Clone(response.Body()))
		return err
	})
}
