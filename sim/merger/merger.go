// Package merger forwards a simulated cluster's merges from an [Engine] in the WebAssembly guest to
// a [Server] in the host process. Resolver modules then run as native code, as in a real node,
// instead of in a nested interpreter. A merge depends only on the module and its input, so runs
// stay deterministic.
package merger

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"dynamo/resolver"
	"dynamo/resolver/sandbox/frame"
)

// The first byte of a call gives its type.
const (
	callCheck  = 'c'
	callLoad   = 'l'
	callMerge  = 'm'
	callUpdate = 'u'
)

// mergeTimeout is so long that only fuel stops a merge. A real-time limit would not be
// deterministic.
const mergeTimeout = time.Hour

// maxCallBytes limits the size of a call and of its response.
const maxCallBytes = 64 << 20

// Engine is the guest side. It encodes each load and merge as a call to the host. It is safe for
// concurrent use if Call is.
type Engine struct {
	// Call sends a call to the host and returns the response.
	Call func(call []byte) []byte
}

// Check implements resolver.Engine.
func (e Engine) Check(l resolver.Limits, module []byte) (resolver.Info, error) {
	m, err := e.sendModule(callCheck, l, module, nil)
	return m.Info, err
}

// Load implements resolver.Engine.
func (e Engine) Load(_ context.Context, l resolver.Limits, module, config []byte) (resolver.Merger, resolver.Info, error) {
	m, err := e.sendModule(callLoad, l, module, config)
	if err != nil {
		return nil, m.Info, err
	}
	return remoteModule{e, m}, m.Info, nil
}

// loadResult is the server's response to a check or a load.
type loadResult struct {
	Number      uint64
	Info        resolver.Info
	Description resolver.Description
}

// sendModule sends a check or load call.
func (e Engine) sendModule(kind byte, l resolver.Limits, module, config []byte) (loadResult, error) {
	call := []byte{kind}
	for _, n := range []uint64{l.MemoryBytes, uint64(l.ModuleBytes), uint64(l.OutputBytes), uint64(l.CallDepth), l.Fuel} {
		call = binary.AppendUvarint(call, n)
	}
	call = appendBytes(appendBytes(call, module), config)
	d := decoder{rest: e.Call(call)}
	err := d.failure()
	encoded := d.bytes()
	var m loadResult
	if !d.end() || json.Unmarshal(encoded, &m) != nil {
		return loadResult{}, malformedResponse()
	}
	return m, err
}

// remoteModule refers to a module that is loaded in the server.
type remoteModule struct {
	engine Engine
	module loadResult
}

// Description implements resolver.Updater.
func (m remoteModule) Description() resolver.Description { return m.module.Description }

// Close implements resolver.Merger. The server keeps modules until it is closed.
func (remoteModule) Close(context.Context) error { return nil }

// Merge implements resolver.Merger. It takes no virtual time, so the context cannot expire.
func (m remoteModule) Merge(_ context.Context, req resolver.Request, maxOutputBytes int) (resolver.Response, resolver.Outcome, error) {
	return m.send(frame.AppendRequest(m.header(callMerge, maxOutputBytes), req))
}

// Update implements resolver.Updater.
func (m remoteModule) Update(_ context.Context, req resolver.UpdateRequest, maxOutputBytes int) (resolver.Response, resolver.Outcome, error) {
	return m.send(frame.AppendUpdate(m.header(callUpdate, maxOutputBytes), req))
}

func (m remoteModule) header(kind byte, maxOutputBytes int) []byte {
	call := binary.AppendUvarint([]byte{kind}, m.module.Number)
	return binary.AppendUvarint(call, uint64(max(maxOutputBytes, 0)))
}

func (m remoteModule) send(call []byte) (resolver.Response, resolver.Outcome, error) {
	d := decoder{rest: m.engine.Call(call)}
	err := d.failure()
	r := resolver.Response{Status: resolver.Status(d.uint()), ContentType: string(d.bytes()), Payload: d.bytes(), Index: int(d.uint())}
	o := resolver.Outcome{Fuel: d.uint(), MemoryBytes: d.uint()}
	if !d.end() {
		return resolver.Response{}, resolver.Outcome{}, malformedResponse()
	}
	return r, o, err
}

func malformedResponse() error {
	return &resolver.Error{Code: resolver.CodeInternal, Message: "malformed response from the simulator's host"}
}

// Server is the host side. It is safe for concurrent use and must be closed.
type Server struct {
	log *slog.Logger
	// mu guards the loaded modules and is held during a load. All clusters share one instance for
	// each module and set of limits.
	mu struct {
		sync.Mutex
		runtimes map[resolver.Limits]*resolver.Runtime
		known    map[moduleKey]uint64
		modules  []*resolver.Module
	}
}

type moduleKey struct {
	limits resolver.Limits
	id     [32]byte
}

// NewServer returns a server that sends the output of modules to log.
func NewServer(log *slog.Logger) *Server {
	s := &Server{log: log}
	s.mu.runtimes, s.mu.known = map[resolver.Limits]*resolver.Runtime{}, map[moduleKey]uint64{}
	return s
}

// Close frees all modules.
func (s *Server) Close(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, r := range s.mu.runtimes {
		errs = append(errs, r.Close(ctx))
	}
	return errors.Join(errs...)
}

// Answer executes a call and returns the response, or nil if the call is malformed.
func (s *Server) Answer(ctx context.Context, call []byte) []byte {
	if len(call) == 0 || len(call) > maxCallBytes {
		return nil
	}
	d := decoder{rest: call[1:]}
	switch call[0] {
	case callCheck, callLoad:
		l := resolver.Limits{
			MemoryBytes: d.uint(), ModuleBytes: int(d.uint()), OutputBytes: int(d.uint()), Timeout: mergeTimeout,
			CallDepth: int(d.uint()), Fuel: d.uint(),
		}
		module, config := d.bytes(), d.bytes()
		if !d.end() {
			return nil
		}
		m, err := s.load(ctx, l, module, config, call[0] == callCheck)
		encoded, e := json.Marshal(m)
		return appendBytes(appendFailure(nil, errors.Join(err, e)), encoded)
	case callMerge:
		m, limit := s.module(d.uint()), int(min(d.uint(), maxCallBytes))
		if req, err := frame.DecodeRequest(d.rest); err == nil && m != nil {
			return encodeResult(m.Merge(ctx, req, limit))
		}
	case callUpdate:
		m, limit := s.module(d.uint()), int(min(d.uint(), maxCallBytes))
		if req, err := frame.DecodeUpdate(d.rest); err == nil && m != nil {
			return encodeResult(m.Update(ctx, req, limit))
		}
	}
	return nil
}

func encodeResult(r resolver.Response, o resolver.Outcome, err error) []byte {
	out := binary.AppendUvarint(appendFailure(nil, err), uint64(r.Status))
	out = binary.AppendUvarint(appendBytes(appendBytes(out, []byte(r.ContentType)), r.Payload), uint64(r.Index))
	return binary.AppendUvarint(binary.AppendUvarint(out, o.Fuel), o.MemoryBytes)
}

func (s *Server) module(number uint64) *resolver.Module {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number >= uint64(len(s.mu.modules)) {
		return nil
	}
	return s.mu.modules[number]
}

func (s *Server) load(ctx context.Context, l resolver.Limits, module, config []byte, checkOnly bool) (loadResult, error) {
	if checkOnly {
		info, err := resolver.Check(module, l)
		return loadResult{Info: info}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := moduleKey{l, resolver.Identity(module, config)}
	if n, ok := s.mu.known[k]; ok {
		return loadResult{n, s.mu.modules[n].Info(), s.mu.modules[n].Description()}, nil
	}
	r := s.mu.runtimes[l]
	if r == nil {
		var err error
		if r, err = resolver.New(resolver.Options{Limits: l, Logger: s.log}); err != nil {
			return loadResult{}, &resolver.Error{Code: resolver.CodeInternal, Err: err}
		}
		s.mu.runtimes[l] = r
	}
	m, err := r.Load(ctx, module, config)
	if err != nil {
		return loadResult{}, err
	}
	n := uint64(len(s.mu.modules))
	s.mu.modules, s.mu.known[k] = append(s.mu.modules, m), n
	return loadResult{n, m.Info(), m.Description()}, nil
}

// appendFailure appends the code and message of err. Both are empty if err is nil.
func appendFailure(dst []byte, err error) []byte {
	if err == nil {
		return append(dst, 0, 0)
	}
	code := resolver.CodeOf(err)
	if code == "" {
		code = resolver.CodeInternal
	}
	text := strings.TrimPrefix(err.Error(), fmt.Sprintf("resolver: %s: ", code))
	return appendBytes(appendBytes(dst, []byte(code)), []byte(text))
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// decoder consumes fields from a buffer. After a truncated field, bad is set and all reads return
// zero values.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) uint() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.rest, d.bad = nil, true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) bytes() []byte {
	n := d.uint()
	if n > uint64(len(d.rest)) {
		d.rest, d.bad = nil, true
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) failure() error {
	code, text := string(d.bytes()), string(d.bytes())
	if code == "" {
		return nil
	}
	return &resolver.Error{Code: resolver.Code(code), Message: text}
}

func (d *decoder) end() bool { return !d.bad && len(d.rest) == 0 }
