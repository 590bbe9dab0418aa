// Package logrepeat keeps repeated events from flooding a log.
//
// A [Handler] writes the first of a group of similar records at once, and counts the others. At the end of
// each [Period] it writes one of the counted records with the attributes "count" and "last". A group ends
// after a period without records. So the number of events is the sum of all counts, plus one for each line
// without a count.
//
// This applies to all warnings and errors, so a new message needs no code to be limited. Use [By] to limit
// a message of a lower level, or to choose which of its records are similar. Use [Always] for a message
// that must not be left out.
package logrepeat

import (
	"cmp"
	"context"
	"hash/fnv"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// Period is the time between two lines of a group.
const Period = time.Minute

const (
	// maxGroups is the number of groups that one message can have. Its further records share one more group.
	// The limit is per message and level, so that a flood of one cannot hide another.
	maxGroups = 64
	// maxMessages bounds the memory if messages are not fixed text. Further messages are not limited.
	maxMessages = 256
	// overflowKey identifies the group that is shared beyond maxGroups.
	overflowKey = 0
)

// Handler is a slog.Handler that counts repeated records. It is safe for concurrent use.
type Handler struct {
	next  slog.Handler
	table *table
	// scope identifies the attributes that were added by WithAttrs, and the key given to By.
	scope string
	// hasKey means that By has chosen the group, whatever the level and the attributes of a record.
	hasKey bool
}

// table holds the groups of a Handler and of those that are derived from it.
type table struct {
	mu struct {
		sync.Mutex
		// groups has the current groups by message and key. It is nil after Close.
		groups map[message]map[uint64]*group
	}
}

// message is the part of a record that its caller fixes.
type message struct {
	level slog.Level
	text  string
}

func compareMessages(a, b message) int {
	return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(a.level, b.level))
}

// group counts the similar records since its last line.
type group struct {
	timer *time.Timer
	count int64
	// example is the first of the counted records, and handler is where it would have been written.
	example slog.Record
	handler slog.Handler
	last    time.Time
}

// NewHandler returns a handler that writes to next. The caller must close it.
func NewHandler(next slog.Handler) *Handler {
	t := &table{}
	t.mu.groups = make(map[message]map[uint64]*group)
	return &Handler{next: next, table: t}
}

// By returns a logger whose records are similar if they have the same message and key, at any level. If
// log does not have a Handler, By returns log.
func By(log *slog.Logger, key ...string) *slog.Logger {
	h, ok := log.Handler().(*Handler)
	if !ok {
		return log
	}
	return slog.New(&Handler{next: h.next, table: h.table, scope: h.scope + strings.Join(key, "\x00"), hasKey: true})
}

// Always returns a logger that writes every record.
func Always(log *slog.Logger) *slog.Logger {
	h, ok := log.Handler().(*Handler)
	if !ok {
		return log
	}
	return slog.New(h.next)
}

// WithoutDigits returns a key under which texts are equal if they differ only in numbers, such as ports,
// sizes and times.
func WithoutDigits(text string) string {
	return strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return -1
		}
		return r
	}, text)
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	derived := *h
	for _, a := range attrs {
		derived.scope += identity(a) + "\x00"
	}
	derived.next = h.next.WithAttrs(attrs)
	return &derived
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	derived := *h
	derived.next = h.next.WithGroup(name)
	return &derived
}

// Handle implements slog.Handler. A record that is counted is also written at debug level, if that is enabled.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	isLimited := r.Level >= slog.LevelWarn || (h.hasKey && r.Level > slog.LevelDebug)
	if isLimited && h.table.countRepeat(h.keyOf(r), r, h.next) {
		if !h.next.Enabled(ctx, slog.LevelDebug) {
			return nil
		}
		r.Level = slog.LevelDebug
	}
	return h.next.Handle(ctx, r)
}

// Close writes the remaining counts. Later records are all written.
func (h *Handler) Close() {
	t := h.table
	t.mu.Lock()
	defer t.mu.Unlock()
	// Sort, so that the log of a simulation is reproducible.
	for _, m := range slices.SortedFunc(maps.Keys(t.mu.groups), compareMessages) {
		groups := t.mu.groups[m]
		for _, key := range slices.Sorted(maps.Keys(groups)) {
			groups[key].timer.Stop()
			groups[key].writeCount()
		}
	}
	t.mu.groups = nil
}

// keyOf returns the group of a record, among those of its message.
func (h *Handler) keyOf(r slog.Record) uint64 {
	hash := fnv.New64a()
	add := func(text string) { _, _ = hash.Write([]byte(text + "\x00")) } // never fails
	add(h.scope)
	if !h.hasKey {
		for a := range r.Attrs {
			add(identity(a))
		}
	}
	return max(hash.Sum64(), overflowKey+1)
}

// identity returns the part of an attribute that tells one event from another. Names do, such as that of a
// keyspace or a member. Measurements, request IDs and ports differ each time the same event occurs.
func identity(a slog.Attr) string {
	value := a.Value.Resolve()
	if value.Kind() != slog.KindString && value.Kind() != slog.KindAny {
		return ""
	}
	switch a.Key {
	case "request_id", "stack":
		return ""
	case "err", "cause", "panic":
		return WithoutDigits(value.String())
	case "addr", "client", "remote":
		if host, _, err := net.SplitHostPort(value.String()); err == nil {
			return host
		}
	}
	return value.String()
}

// countRepeat adds a record to its group. It returns false if the caller must write the record instead.
func (t *table) countRepeat(key uint64, r slog.Record, handler slog.Handler) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := message{r.Level, r.Message}
	groups := t.mu.groups[m]
	if groups == nil {
		isClosed := t.mu.groups == nil
		if isClosed || len(t.mu.groups) >= maxMessages {
			return false
		}
		groups = make(map[uint64]*group)
		t.mu.groups[m] = groups
	}
	if groups[key] == nil && len(groups) >= maxGroups {
		key = overflowKey
	}
	g := groups[key]
	if g == nil {
		groups[key] = &group{timer: time.AfterFunc(Period, func() { t.endPeriod(m, key) })}
		return false
	}
	if g.count == 0 {
		g.example, g.handler = snapshot(r), handler
		if key == overflowKey {
			g.example.AddAttrs(slog.Bool("mixed", true))
		}
	}
	g.count++
	g.last = r.Time
	return true
}

// endPeriod writes the count of a group, or removes the group if it has none.
func (t *table) endPeriod(m message, key uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	groups := t.mu.groups[m]
	g := groups[key]
	switch {
	case g == nil: // Close has written it
	case g.count > 0:
		g.writeCount()
		g.timer.Reset(Period)
	case len(groups) > 1:
		delete(groups, key)
	default:
		delete(t.mu.groups, m)
	}
}

func (g *group) writeCount() {
	if g.count == 0 {
		return
	}
	attrs := slices.Collect(g.example.Attrs)
	attrs = append(attrs, slog.Int64("count", g.count), slog.Time("last", g.last))
	slog.New(g.handler).LogAttrs(context.Background(), g.example.Level, g.example.Message, attrs...)
	*g = group{timer: g.timer}
}

// snapshot copies a record. Arbitrary values become text, because their owners may change them later.
func snapshot(r slog.Record) slog.Record {
	out := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		a.Value = a.Value.Resolve()
		if a.Value.Kind() == slog.KindAny {
			a.Value = slog.StringValue(a.Value.String())
		}
		out.AddAttrs(a)
	}
	return out
}
