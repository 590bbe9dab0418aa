package resolver

import (
	"testing"
	"time"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// updateModule returns a module whose merge traps and whose update runs code, then returns resp.
func updateModule(resp Response, code ...byte) wasm.Module {
	b := frame.AppendResponse(nil, resp)
	code = append(code, wasm.I64(16<<32|int64(len(b)))...)
	return resolverModule(b, trapOp).WithExport(exportUpdate, wasm.Func{Params: "ii", Results: "I", Code: code})
}

func TestUpdate(t *testing.T) {
	limits := DefaultLimits()
	limits.Fuel, limits.Timeout = 100_000, time.Hour
	r := newCachedRuntime(t, limits, "")
	text, none := Sibling{Value: []byte("x"), ContentType: "text/csv"}, Sibling{Deleted: true}
	// trapIfDirty traps if the byte at address 0 is set, and then sets it.
	trapIfDirty := ops(wasm.OpI32Const, 0, 0x2d, 0, 0, wasm.OpIf, 0x40, wasm.OpUnreachable, wasm.OpEnd, wasm.OpI32Const, 0, wasm.OpI32Const, 1, 0x3a, 0, 0)
	for name, c := range map[string]struct {
		module      wasm.Module
		value       Sibling
		status      Status
		contentType string
		code        Code
	}{
		"existing value": {module: updateModule(Response{Payload: []byte("{}")}), value: text, contentType: "text/csv"},
		"new JSON value": {module: updateModule(Response{Payload: []byte("{}")}), value: none, contentType: "application/json"},
		"new text value": {module: updateModule(Response{Payload: []byte("x")}), value: none, contentType: "text/plain"},
		"unchanged":      {module: updateModule(Response{Status: StatusKeep}), status: StatusKeep},
		"deleted":        {module: updateModule(Response{Status: StatusDeleted}), status: StatusDeleted},
		"initial state":  {module: updateModule(Response{Status: StatusKeep}, trapIfDirty...), status: StatusKeep},
		"refused":        {module: updateModule(Response{Status: StatusError}), status: StatusError, code: CodeGuestError},
		"select":         {module: updateModule(Response{Status: StatusSelect}), code: CodeInvalidOutput},
		"too large":      {module: updateModule(Response{Payload: make([]byte, 11)}), code: CodeOversize},
		"trap":           {module: updateModule(Response{}, trapOp...), code: CodeTrap},
		"endless":        {module: updateModule(Response{}, infiniteLoop...), code: CodeFuel},
		"no export":      {module: resolverModule(nil, trapOp), code: CodeMissingExport},
	} {
		m := mustCompile(t, r, c.module.Encode())
		var fuel [2]uint64
		for i := range fuel {
			got, outcome, err := m.Update(t.Context(), UpdateRequest{Value: c.value, ContentType: "text/plain"}, 10)
			if CodeOf(err) != c.code || got.Status != c.status || got.ContentType != c.contentType {
				t.Errorf("%s: got %+v, %v", name, got, err)
			}
			fuel[i] = outcome.Fuel
		}
		if fuel[0] != fuel[1] {
			t.Errorf("%s: equal calls used different fuel: %d", name, fuel)
		}
	}
}

func TestFeatures(t *testing.T) {
	limits := DefaultLimits()
	limits.Timeout = time.Hour
	r := newCachedRuntime(t, limits, "")
	plain := func() wasm.Module { return resolverModule(nil, trapOp) }
	declare := func(a wasm.Module, bits int64) wasm.Module {
		return a.WithExport(exportFeatures, wasm.Func{Results: "i", Code: wasm.I32(bits)})
	}
	for name, c := range map[string]struct {
		module                              wasm.Module
		update, deletes, ignores, validates bool
	}{
		"none":                      {module: plain()},
		"update export":             {module: updateModule(Response{}), update: true},
		"update disabled":           {module: declare(updateModule(Response{}), 0)},
		"update bit without export": {module: declare(plain(), 1)},
		"deletes bit":               {module: declare(plain(), 2), deletes: true},
		"deletes export":            {module: plain().WithExport(exportWantsDeleted, wasm.Func{}), deletes: true},
		"ancestor bit":              {module: declare(plain(), 4), ignores: true},
		"ancestor export":           {module: plain().WithExport(exportIgnoresAncestor, wasm.Func{}), ignores: true},
		"validates":                 {module: plain().WithExport(exportValidates, wasm.Func{Results: "i", Code: wasm.I32(1)}), validates: true},
		"does not validate":         {module: plain().WithExport(exportValidates, wasm.Func{Results: "i", Code: wasm.I32(0)})},
		"unknown bits":              {module: declare(updateModule(Response{}), -1), update: true, deletes: true, ignores: true},
	} {
		m := mustCompile(t, r, c.module.Encode())
		if m.HasUpdate() != c.update || m.MergesDeletes() != c.deletes || m.IgnoresAncestor() != c.ignores || m.Validates() != c.validates {
			t.Errorf("%s: features %b", name, m.Description().Features)
		}
	}
	for code, a := range map[Code]wasm.Module{
		CodeTrap:          plain().WithExport(exportFeatures, wasm.Func{Results: "i", Code: trapOp}),
		CodeInvalidOutput: plain().WithExport(exportOperations, wasm.Func{Results: "I", Code: wasm.I64(-1)}),
		CodeMissingExport: plain().WithExport(exportUpdate, wasm.Func{}),
	} {
		if _, err := r.Load(t.Context(), a.Encode(), nil); CodeOf(err) != code {
			t.Errorf("got %v, want %s", err, code)
		}
	}
}
