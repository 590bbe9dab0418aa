// Package features adds optional abilities to a resolver written with package merge3 or guest: samples, an
// update function, deletes in three-way merges, or merges without ancestors.
//
//	var _ = guest.RequestResolver(merge)
//
//	var _ = features.Enable(features.Options{
//		Samples:    []string{`{"votes":1}`, `{"votes":3}`, `{"votes":40}`},
//		Update:     update,
//		Operations: []features.Operation{{Body: `{"add":1}`}, {Body: `{"add":-2}`}},
//	})
//
// It is a separate package because importing it adds exports to the module.
package features

import (
	"encoding/binary"
	"io/fs"

	"dynamo/resolver/guest"
)

// Options lists the abilities of a resolver.
type Options struct {
	// Samples are up to 256 values on which every upload tests the merge laws. Without at least two,
	// a new keyspace gets ancestors only after the nodes have tested the resolver on stored values.
	// A resolver of package merge3 always gets them.
	Samples []string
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

// Files returns the contents of all files, such as those of an embed.FS, for Options.Samples. It
// panics if a file cannot be read.
func Files(files fs.FS) (contents []string) {
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(files, name)
		contents = append(contents, string(b))
		return err
	})
	if err != nil {
		panic(err)
	}
	return contents
}

// Enable sets the module's features. Call it once, in the initializer of a package-level variable.
func Enable(o Options) guest.Registered {
	module = state{update: o.Update, bits: o.bits(), samples: appendStrings(nil, o.Samples...), operations: encodeOperations(o.Operations)}
	return guest.Registered{}
}

// module is shared by the exported functions, which the store calls one at a time.
var module state

type state struct {
	update     func(guest.UpdateRequest) (guest.Result, error)
	bits       uint32
	samples    []byte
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
		b = appendStrings(b, op.ContentType, op.Body)
	}
	return b
}

// appendStrings appends each string with its length.
func appendStrings(b []byte, list ...string) []byte {
	for _, s := range list {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(s))), s...)
	}
	return b
}
