// Package authors measures the law check against the bugs that authors of resolvers make, and against right
// resolvers that look like such bugs. docs/reference/functions.md lists those that the check misses.
package authors

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins/js"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const maxValueBytes = 1 << 20

func newRuntime(t testing.TB) *resolver.Runtime {
	t.Helper()
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return r
}

func engine(t testing.TB) []byte {
	t.Helper()
	code, err := js.Engine()
	if errors.Is(err, js.ErrMissing) {
		t.Skip("SKIPPED: ", err)
	}
	assert.OK(t, err)
	return code
}

// subject is a loaded resolver. Its methods are the three checks that a node makes.
type subject struct {
	testing.TB
	code   []byte
	module *resolver.Module
	// fuel is the total of all calls.
	fuel *uint64
}

func load(t testing.TB, r *resolver.Runtime, code []byte, configuration string) subject {
	t.Helper()
	m, err := r.Load(t.Context(), code, []byte(configuration))
	assert.OK(t, err)
	var fuel uint64
	m.SetObserver(func(_ context.Context, call resolver.CallReport) { fuel += call.Fuel })
	return subject{t, code, m, &fuel}
}

// checkUpload returns the reason for which an upload is refused, and its warnings.
func (s subject) checkUpload() (refusal, warnings string) {
	s.Helper()
	samples, err := laws.SamplesOf(s.code, s.module)
	assert.OK(s, err)
	o := laws.Options{Budget: time.Hour, Rounds: 24, Verbatim: true, Findings: true}
	r := laws.CheckModule(s.Context(), s.module, "ks", nil, maxValueBytes, samples, o)
	if r.Violation != nil {
		refusal = r.Violation.Explain()
	}
	for _, finding := range r.Findings {
		if headline, _ := laws.RedactFinding(finding); !strings.HasPrefix(finding, headline) {
			s.Errorf("RedactFinding does not know the finding %q", finding)
		}
	}
	return refusal, strings.Join(r.Findings, "\n")
}

func sibling(value string, timeMs uint64) resolver.Sibling {
	return resolver.Sibling{Value: []byte(value), ContentType: "application/json", TimeMs: timeMs}
}

func request(base, older, newer resolver.Sibling) resolver.Request {
	base.Ancestor = true
	return resolver.Request{Keyspace: "ks", Key: []byte("k"), Siblings: []resolver.Sibling{base, older, newer}}
}

// checkPut returns the reason for which a strict keyspace refuses a value, or "".
func (s subject) checkPut(value string) string {
	if reason := s.checkEqualValues(value); reason != "" {
		return reason
	}
	if err := laws.Refusal(s.Context(), s.module, "ks", []byte("k"), maxValueBytes, sibling(value, 0)); err != nil {
		return err.Error()
	}
	return ""
}

func (s subject) checkEqualValues(value string) string {
	v := sibling(value, 0)
	resp, _, err := s.module.Merge(s.Context(), request(v, v, v), maxValueBytes)
	if err != nil {
		return err.Error()
	}
	return laws.LossOfPut(s.Context(), s.module, "ks", []byte("k"), maxValueBytes, v, resolver.Sibling{Value: resp.Payload})
}

// checkMerge returns the reason for which readers get the siblings instead of their merge, or "".
func (s subject) checkMerge(base, older, newer string) string {
	s.Helper()
	req := request(sibling(base, 1), sibling(older, 2), sibling(newer, 3))
	resp, _, err := s.module.Merge(s.Context(), req, maxValueBytes)
	if err != nil {
		return err.Error()
	}
	broken, err := laws.CheckCall(s.Context(), s.module, req, maxValueBytes, resolver.Sibling{Value: resp.Payload})
	assert.OK(s, err)
	if broken == nil {
		return ""
	}
	return broken.String()
}

// expect fails unless got contains want, or both are empty.
func (s subject) expect(what, got, want string) {
	s.Helper()
	if !strings.Contains(got, want) || (want == "" && got != "") {
		s.Errorf("%s: got %q, want %q", what, got, want)
	}
}
