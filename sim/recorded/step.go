package recorded

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"dynamo/sim/oracle"
)

// LastContext stands in Step.Context for the context of the previous step's response.
const LastContext = "last"

// Step is a request, and the answer that it must get. The recordings have the names of its fields.
type Step struct {
	// Delay is the time after Recording.End before which the step must not run.
	Delay time.Duration `json:",omitzero"`
	// Via is the ID of a node, and Path includes the query.
	Via, Method, Path string
	// Body is JSON, unless ContentType is set.
	Body, ContentType string `json:",omitzero"`
	// The headers of the request.
	Context, IdempotencyKey, TTL, Keep, IfNoneMatch string            `json:",omitzero"`
	Replace                                         bool              `json:",omitzero"`
	Meta                                            map[string]string `json:",omitzero"`

	Want Answer
	// Note says which writes have led to the answer.
	Note string `json:",omitzero"`
}

// Answer describes a response.
type Answer struct {
	Status int
	// Values are the value or the sorted siblings that a read of a key returns.
	Values []string `json:",omitzero"`
	// Mark is the header X-Dynamo-Inexact.
	Mark     string `json:",omitzero"`
	Replayed bool   `json:",omitzero"`
	// Deadline and Meta are the attributes of the value that a read returns.
	Deadline Interval          `json:",omitzero"`
	Meta     map[string]string `json:",omitzero"`
}

// Interval bounds a time that a node has chosen during a request. The zero value allows only the zero time.
type Interval struct{ From, To time.Time }

// Client sends steps to a cluster, one at a time.
type Client struct {
	Transport http.RoundTripper
	// Host returns the address of a node.
	Host func(id string) string
	// Last is the latest response.
	Last oracle.Response
}

// Send sends the request of a step, and fails unless it gets the wanted answer.
func (c *Client) Send(ctx context.Context, s Step) error {
	if got := c.Ask(ctx, s); !s.Want.allows(got) {
		text := fmt.Sprintf("%s %s %.80s via %s: got %.400s %s, want %.400s\n%s", s.Method, s.Path, s.Body, s.Via, got, c.Last.Detail, s.Want, s.Note)
		return errors.New(strings.TrimSpace(text))
	}
	return nil
}

// Ask sends the request of a step, and returns its answer.
func (c *Client) Ask(ctx context.Context, s Step) Answer {
	q := oracle.Request{
		Method: s.Method, Path: s.Path, ContentType: s.ContentType,
		Context: s.Context, IdempotencyKey: s.IdempotencyKey, TTL: s.TTL, Keep: s.Keep, IfNoneMatch: s.IfNoneMatch, Replace: s.Replace, Meta: s.Meta,
	}
	if s.Body != "" {
		q.Body = []byte(s.Body)
	}
	if s.Context == LastContext {
		q.Context = c.Last.Context
	}
	c.Last = q.Send(ctx, c.Transport, c.Host(s.Via))
	return answerOf(s.Method, c.Last)
}

func answerOf(method string, r oracle.Response) Answer {
	a := Answer{Status: r.Status, Mark: r.Inexact, Replayed: r.Replayed}
	if method != http.MethodGet {
		return a
	}
	if r.Status == http.StatusOK {
		a.Values, a.Deadline, a.Meta = []string{string(r.Body)}, Interval{r.Expires, r.Expires}, r.Meta
	}
	for _, sibling := range r.Siblings {
		a.Values = append(a.Values, string(sibling.Value))
	}
	slices.Sort(a.Values)
	return a
}

func (a Answer) allows(got Answer) bool {
	// The header has whole seconds.
	hasDeadline := !got.Deadline.From.Before(a.Deadline.From.Truncate(time.Second)) && !got.Deadline.To.After(a.Deadline.To)
	hasValue := slices.Equal(got.Values, a.Values) && maps.Equal(got.Meta, a.Meta) && hasDeadline
	return got.Status == a.Status && got.Mark == a.Mark && got.Replayed == a.Replayed && hasValue
}

// String returns the answer for an error message.
func (a Answer) String() string {
	text := fmt.Sprintf("%d %.80q mark=%q replayed=%t meta=%v", a.Status, a.Values, a.Mark, a.Replayed, a.Meta)
	if !a.Deadline.From.IsZero() {
		text += fmt.Sprintf(" deadline=%s..%s", a.Deadline.From.Format(time.DateTime), a.Deadline.To.Format(time.DateTime))
	}
	return text
}
