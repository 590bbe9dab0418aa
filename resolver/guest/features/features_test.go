package features

import (
	"testing"
	"testing/fstest"

	"dynamo/resolver"
	"dynamo/resolver/guest"
	"dynamo/resolver/sandbox/frame"
)

func echo(r guest.UpdateRequest) (guest.Result, error) { return guest.Value("", r.Operation), nil }

func TestBitsMatchHost(t *testing.T) {
	for want, o := range map[resolver.Features]Options{
		0:                               {},
		resolver.FeatureUpdate:          {Update: echo},
		resolver.FeatureMergesDeletes:   {MergesDeletes: true},
		resolver.FeatureIgnoresAncestor: {IgnoresAncestor: true},
		resolver.FeatureFieldByField:    {FieldByField: true},
	} {
		Enable(o)
		if resolver.Features(module.bits) != want {
			t.Errorf("got %b, want %b", module.bits, want)
		}
	}
}

func TestSamples(t *testing.T) {
	Enable(Options{Samples: Files(fstest.MapFS{"samples/b": {}, "samples/a": {Data: []byte("ab")}})})
	if want := "\x02\x00\x00\x00ab\x00\x00\x00\x00"; string(module.samples) != want {
		t.Errorf("samples %q, want %q", module.samples, want)
	}
}

func TestUpdateAndOperations(t *testing.T) {
	Enable(Options{Update: echo, Operations: []Operation{{Body: "+1", ContentType: "a/b"}}})
	if want := "\x03\x00\x00\x00a/b\x02\x00\x00\x00+1"; string(module.operations) != want {
		t.Errorf("operations %q, want %q", module.operations, want)
	}
	b := module.handleUpdate(frame.AppendUpdate(nil, frame.UpdateRequest{Operation: []byte("+1")}))
	if got, err := frame.DecodeResponse(b, 1, 10); err != nil || string(got.Payload) != "+1" {
		t.Errorf("got %+v, %v", got, err)
	}
}
