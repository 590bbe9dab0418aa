package resolver

import (
	"bytes"
	"context"
)

// MayValidate is false only for a module whose method Validates is false. It needs no compilation, because
// a module contains the names of its exports.
func MayValidate(module []byte) bool { return bytes.Contains(module, []byte(exportValidates)) }

// Validates reports whether the module has its own test of a value, which Validate runs.
func (m *Module) Validates() bool { return m.description.Validates }

// Validate asks the module whether v is a valid value. The request is a merge with v as its only sibling,
// and has the limits and errors of Merge. For CodeGuestError, the response holds the module's message.
func (m *Module) Validate(ctx context.Context, keyspace string, key []byte, v Sibling) (Response, Outcome, error) {
	if !m.Validates() {
		return Response{}, Outcome{}, failf(CodeMissingExport, "the module has no validate function")
	}
	v.TimeMs = 0 // the time is the module's clock, on which the verdict must not depend
	return m.Merge(ctx, Request{Keyspace: keyspace, Key: key, Siblings: []Sibling{v}}, 0)
}
