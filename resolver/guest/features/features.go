// Package features adds optional abilities to a resolver written with package guest: an update
// function, deletes in three-way merges, or merges without ancestors.
//
//	var _ = guest.RequestResolver(merge)
//
//	var _ = features.Enable(features.Options{
//		Update:     update,
//		Operations: []features.Operation{{Body: `{"add":1}`}, {Body: `{"add":-2}`}},
//	})
//
// It is a separate package because importing it adds exports to the module.
package features

import (
	"encoding/binary"

	"dynamo/resolver/guest"
)

// Options lists the abilities of a resolver.
type Options struct {
	// Update applies an operation to a value. It returns guest.Value, guest.Deleted, or guest.Keep
	// to leave the value unchanged. An error refuses the operation, and the client gets its text.
	Update func(guest.UpdateRequest) (guest.Result, error)
	// Operations are up to 128 samples on which the law check tests Update.
	Operations []Operation
	// MergesDeletes allows one sibling to be Deleted in a merge with an ancestor. The merge should
	// treat it as the removal of everything in the ancestor.
	MergesDeletes bool
	// IgnoresAncestor declares that the merge needs no ancestor, so the store never passes one.
	IgnoresAncestor bool
	// FieldByField declares that values are JSON documents whose fields merge independently. The
	// law check then allows concurrent operations to take effect in a different order per field.
	FieldByField bool
}

// Operation is a sample operation.
type Operation struct {
	Body string
	// ContentType defaults to application/json.
	ContentType string
}

// Enable sets the module's features. Call it once, in the initializer of a package-level variable.
func Enable(o Options) guest.Registered {
	module = state{update: o.Update, bits: o.bits(), operations: encodeOperations(o.Operations)}
	return guest.Registered{}
}

// module is shared by the exported functions, which the store calls one at a time.
var module state

type state struct {
	update     func(guest.UpdateRequest) (guest.Result, error)
	bits       uint32
	operations []byte
	response   []byte // kept alive until the store has read it
}

func (s *state) handleUpdate(request []byte) []byte {
	s.response = guest.AnswerUpdate(request, s.update)
	return s.response
}

// bits returns the result of dynamo_features_v1.
func (o Options) bits() uint32 {
	var bits uint32
	for bit, set := range []bool{o.Update != nil, o.MergesDeletes, o.IgnoresAncestor, o.FieldByField} {
		if set {
			bits |= 1 << bit
		}
	}
	return bits
}

// encodeOperations returns the result of dynamo_operations_v1.
func encodeOperations(ops []Operation) []byte {
	var b []byte
	for _, op := range ops {
		for _, field := range []string{op.ContentType, op.Body} {
			b = append(binary.LittleEndian.AppendUint32(b, uint32(len(field))), field...)
		}
	}
	return b
}
