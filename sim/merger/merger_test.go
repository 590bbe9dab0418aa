package merger

import (
	"errors"
	"log/slog"
	"reflect"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/plugins"
	"dynamo/resolver"
)

func newTestServer(t testing.TB) (*Server, Engine) {
	s := NewServer(slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return s, Engine{Call: func(call []byte) []byte { return s.Answer(t.Context(), call) }}
}

// A remote merge has the same result, fuel and errors as a local one.
func TestRemoteMergeMatchesLocal(t *testing.T) {
	_, engine := newTestServer(t)
	sum, _ := plugins.Module("pn-counter")
	runtimes := map[string]*resolver.Runtime{}
	for name, o := range map[string]resolver.Options{"local": {}, "remote": {Engine: engine}} {
		o.Limits = resolver.DefaultLimits()
		o.Limits.Timeout = time.Hour // only fuel stops a merge
		r, err := resolver.New(o)
		assert.OK(t, err)
		defer func() {
			if err := r.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}()
		runtimes[name] = r
	}
	type answer struct {
		Info     resolver.Info
		Response resolver.Response
		Fuel     uint64
		Code     resolver.Code
		Text     string
	}
	for name, values := range map[string][]string{
		"counters": {`{"p":{"a":1},"n":{}}`, `{"p":{"b":2},"n":{"a":1}}`},
		"garbage":  {`{"p":`, `3`},
	} {
		var req resolver.Request
		for i, v := range values {
			req.Siblings = append(req.Siblings, resolver.Sibling{Value: []byte(v), ContentType: "application/json", TimeMs: uint64(i)})
		}
		got := map[string]answer{}
		for where, r := range runtimes {
			m, err := r.Load(t.Context(), sum, nil)
			assert.OK(t, err)
			resp, cost, err := m.Merge(t.Context(), req, 1<<10)
			a := answer{m.Info(), resp, cost.Fuel, resolver.CodeOf(err), ""}
			if err != nil {
				a.Text = err.Error()
			}
			if len(a.Response.Payload) == 0 {
				a.Response.Payload = nil
			}
			got[where] = a
		}
		if !reflect.DeepEqual(got["local"], got["remote"]) || got["local"].Fuel == 0 {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for _, r := range runtimes {
		if _, err := r.Load(t.Context(), []byte("no module"), nil); resolver.CodeOf(err) != resolver.CodeMalformed {
			t.Errorf("load of garbage: %v", err)
		}
		if info, err := r.Check(sum); err != nil || info.Size != len(sum) {
			t.Errorf("check: %+v, %v", info, err)
		}
	}
}

func TestRemoteUpdateMatchesLocal(t *testing.T) {
	_, engine := newTestServer(t)
	code, _ := plugins.Module("cart")
	limits := resolver.DefaultLimits()
	limits.Timeout = mergeTimeout
	var results [2][]any
	for i, e := range []resolver.Engine{nil, engine} {
		r, err := resolver.New(resolver.Options{Limits: limits, Engine: e})
		assert.OK(t, err)
		m, err := r.Load(t.Context(), code, nil)
		if err != nil || !m.HasUpdate() {
			t.Fatalf("no update function: %v", err)
		}
		results[i] = []any{m.Description()}
		for _, op := range []string{`{"add":{"tea":1}}`, `{"remove":["tea"]}`, `invalid`} {
			req := resolver.UpdateRequest{Value: resolver.Sibling{Deleted: true}, Operation: []byte(op), ID: "a/1"}
			resp, outcome, err := m.Update(t.Context(), req, 0)
			results[i] = append(results[i], resp.Status, resp.ContentType, string(resp.Payload), outcome.Fuel, resolver.CodeOf(err))
		}
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if !reflect.DeepEqual(results[0], results[1]) {
		t.Errorf("in process: %v\nthrough the engine: %v", results[0], results[1])
	}
}

func TestMalformedResponses(t *testing.T) {
	for _, answer := range [][]byte{nil, {0}, {0, 0}, {9}, {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}} {
		e := Engine{Call: func([]byte) []byte { return answer }}
		if _, _, err := e.Load(t.Context(), resolver.DefaultLimits(), nil, nil); resolver.CodeOf(err) != resolver.CodeInternal {
			t.Errorf("load, answered %v: %v", answer, err)
		}
		if _, _, err := (remoteModule{e, loadResult{}}).Merge(t.Context(), resolver.Request{}, 1); resolver.CodeOf(err) != resolver.CodeInternal {
			t.Errorf("merge, answered %v: %v", answer, err)
		}
	}
	var failed *resolver.Error
	e := Engine{Call: func([]byte) []byte { return append(appendFailure(nil, errors.New("x")), 2, '{', '}') }}
	if _, _, err := e.Load(t.Context(), resolver.DefaultLimits(), nil, nil); !errors.As(err, &failed) || failed.Message != "x" {
		t.Errorf("%v", err)
	}
}

func FuzzAnswer(f *testing.F) {
	s, e := newTestServer(f)
	record := Engine{Call: func(call []byte) []byte {
		f.Add(call)
		return e.Call(call)
	}}
	m, _, err := record.Load(f.Context(), resolver.DefaultLimits(), []byte("\x00asm\x01\x00\x00\x00"), nil)
	if err == nil {
		f.Fatalf("an empty module is loaded: %v", m)
	}
	_, _, err = (remoteModule{record, loadResult{}}).Merge(f.Context(), resolver.Request{Siblings: []resolver.Sibling{{Value: []byte("a")}}}, 1)
	if err == nil {
		f.Fatal("a merge without a module succeeded")
	}
	f.Fuzz(func(t *testing.T, call []byte) { s.Answer(t.Context(), call) })
}
