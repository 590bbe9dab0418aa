package resolver

// This file has the path that every call of a module takes, where it is reported and its output is logged.

import (
	"context"
	"encoding/hex"
	"log/slog"
	"strings"

	"dynamo/internal/fair"
	"dynamo/internal/logrepeat"
	"dynamo/resolver/sandbox/wasi"
)

// Purpose is the reason for a call. It labels the call's statistics and output. The module does not see it.
type Purpose uint8

// The purposes of calls.
const (
	// PurposeCheck is the default. It covers the calls that test a module or its results, often on invented values.
	PurposeCheck Purpose = iota
	// PurposeMerge is a merge of stored values.
	PurposeMerge
	// PurposeUpdate is a client's operation.
	PurposeUpdate
	// PurposeValidate asks whether the module accepts a value.
	PurposeValidate
	// PurposeTry is a merge that the module's author tries out. Its output is not logged, because the caller shows it.
	PurposeTry
	// NumPurposes is the number of purposes.
	NumPurposes
)

// String returns the name of the purpose in metrics and logs.
func (p Purpose) String() string {
	return [NumPurposes]string{"check", "merge", "update", "validate", "try"}[p]
}

type purposeKey struct{}

// WithPurpose returns a context whose calls have the purpose p.
func WithPurpose(ctx context.Context, p Purpose) context.Context {
	return context.WithValue(ctx, purposeKey{}, p)
}

// CallReport describes a call that has ended.
type CallReport struct {
	Outcome
	Keyspace string
	Purpose  Purpose
	// Code is that of the call's error, or empty.
	Code Code
}

// SetObserver makes the module report each call to observe, with the call's context and on its goroutine.
// It must precede the first call.
func (m *Module) SetObserver(observe func(context.Context, CallReport)) { m.observe = observe }

// execute runs a call in an execution slot, and reports it.
func (m *Module) execute(ctx context.Context, keyspace string, run func() (Response, Outcome, error)) (Response, Outcome, error) {
	m.calls.Add(1)
	resp, outcome, err := m.runInSlot(ctx, keyspace, run)
	purpose, _ := ctx.Value(purposeKey{}).(Purpose)
	report := CallReport{Outcome: outcome, Keyspace: keyspace, Purpose: purpose, Code: CodeOf(err)}
	m.logCallOutput(ctx, report)
	if m.observe != nil {
		m.observe(ctx, report)
	}
	return resp, outcome, err
}

// runInSlot waits for an execution slot, and keeps the module open during run.
func (m *Module) runInSlot(ctx context.Context, keyspace string, run func() (Response, Outcome, error)) (Response, Outcome, error) {
	slot, err := m.runtime.slots.Acquire(ctx, fair.UserOf(ctx, keyspace), 1)
	if err != nil {
		return Response{}, Outcome{}, &Error{Code: CodeCanceled, Message: "waiting for an execution slot", Err: ctx.Err()}
	}
	defer slot.Release()
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.mu.closed {
		return Response{}, Outcome{}, failf(CodeClosed, "the module is closed")
	}
	return run()
}

// OutputMessage is the message of the log records that have a module's output.
const OutputMessage = "resolver says"

// outputOf returns what a module has printed.
func outputOf(w *wasi.World) string {
	text := strings.ToValidUTF8(string(w.Log()), "\ufffd")
	return strings.TrimRight(text, "\n")
}

// logCallOutput logs the output of a call, unless it is a repeat.
func (m *Module) logCallOutput(ctx context.Context, c CallReport) {
	if c.Output == "" || c.Purpose == PurposeTry {
		return
	}
	level, group := slog.LevelInfo, c.Output
	if c.Purpose == PurposeCheck {
		// A check makes hundreds of calls that differ only in numbers.
		level, group = m.runtime.checkOutputLevel, logrepeat.WithoutDigits(c.Output)
	}
	log := logrepeat.By(slog.New(m.output[c.Purpose]), c.Keyspace, group)
	log.Log(ctx, level, OutputMessage, m.logAttr(), "keyspace", c.Keyspace, "purpose", c.Purpose.String(), "text", c.Output)
}

// logStartupOutput logs what the module has printed during its initialization. Every instance prints the same.
func (m *Module) logStartupOutput(w *wasi.World) {
	if text := outputOf(w); text != "" && !m.startupLogged.Swap(true) {
		m.runtime.log.Info(OutputMessage, m.logAttr(), "text", text)
	}
}

func (m *Module) logAttr() slog.Attr { return slog.String("module", hex.EncodeToString(m.id[:8])) }
