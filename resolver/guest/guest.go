// Package guest turns a Go function that merges the siblings of a key into a WebAssembly resolver.
// It depends only on the standard library. Most resolvers are simpler with package merge3, which
// builds on this one.
//
//	package main
//
//	import "dynamo/resolver/guest"
//
//	var _ = guest.Resolver(merge)
//
//	func merge(siblings []guest.Sibling) (guest.Result, error) {
//		…
//		return guest.Value("application/json", merged), nil
//	}
//
//	func main() {}
//
// Build it with
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=-s -o my.wasm .
//
// Every merge starts from the module's state after package initialization, so changes to variables
// do not persist. Lazy initialization, such as the per-type cache of encoding/json, is repeated by
// every merge unless you trigger it in a variable initializer:
//
//	var _, _ = merge(example)
//
// The function must be deterministic. In particular, it must not depend on map iteration order.
//
// Package features adds samples for the law check, operations, and deletes in three-way merges.
package guest

import "strconv"

// Sibling is one of the concurrent versions of a key.
type Sibling struct {
	// Value may be modified by the merge and used in its result.
	Value       []byte
	ContentType string
	// TimeMs is when the version was written, in ms since 1970, by the writer's clock.
	TimeMs uint64
	// Deleted marks a concurrent delete; Value is empty then. Only modules that export a function
	// dynamo_wants_deleted, or set MergesDeletes in package features, see such siblings.
	Deleted bool
}

// Request is one merge.
type Request struct {
	Keyspace string
	Key      []byte
	// Ancestor is the value that the writers of both siblings had read, or nil if it is unknown. A
	// resolver must handle both cases.
	Ancestor *Sibling
	// New is true if the key had no previous value, as opposed to an unknown ancestor.
	New bool
	// Validated is true if the module must not validate the values. The store has found that they stem from valid writes.
	Validated bool
	// Siblings are in canonical order, the same on every node, at least two when the store calls.
	Siblings []Sibling
	// siblingOffset is the number of frame records that precede Siblings.
	siblingOffset int
}

// Result is created by Value, Deleted, Keep or Select. Returning the zero Result is an
// error.
type Result struct {
	kind        kind
	contentType string
	payload     []byte
	index       int
}

// Value returns the arguments of the function Value. ok is false for any other result.
func (r Result) Value() (contentType string, value []byte, ok bool) {
	return r.contentType, r.payload, r.kind == kindValue
}

// String returns the call that creates r, for the messages of tests.
func (r Result) String() string {
	switch r.kind {
	case kindValue:
		return "Value(" + strconv.Quote(r.contentType) + ", " + strconv.Quote(string(r.payload)) + ")"
	case kindDeleted:
		return "Deleted()"
	case kindKeep:
		return "Keep()"
	case kindSelect:
		return "Select(" + strconv.Itoa(r.index) + ")"
	}
	return "Result{}"
}

// kind is the kind of a Result. It differs from the status in the frame.
type kind int

const (
	kindValue kind = iota + 1
	kindDeleted
	kindKeep
	kindSelect
)

// Value returns a merged value. The content type defaults to the newest sibling's.
func Value(contentType string, value []byte) Result {
	return Result{kind: kindValue, contentType: contentType, payload: value}
}

// Deleted deletes the key.
func Deleted() Result { return Result{kind: kindDeleted} }

// Keep leaves the siblings as they are: readers get all of them. In an update it means unchanged.
func Keep() Result { return Result{kind: kindKeep} }

// Select returns siblings[i] unchanged. An index out of range is reported as an error.
func Select(i int) Result { return Result{kind: kindSelect, index: i} }

// Registered is a placeholder result that lets Resolver and RequestResolver be called in a
// variable declaration.
type Registered struct{}

// Resolver registers the module's merge function. Call it once, in the initializer of a
// package-level variable, because main never runs. If merge returns an error or panics, the store
// keeps the siblings and reports the reason to the reader.
func Resolver(merge func(siblings []Sibling) (Result, error)) Registered {
	return RequestResolver(func(r Request) (Result, error) { return merge(r.Siblings) })
}

// RequestResolver is Resolver for a merge that looks at the key, its keyspace or the ancestor.
func RequestResolver(merge func(Request) (Result, error)) Registered {
	module.merge = merge
	return Registered{}
}

// module is shared by the exported functions, which the store calls one at a time.
var module state

type state struct {
	merge func(Request) (Result, error)
	// The store accesses these buffers by address. The references here keep them from being garbage
	// collected.
	request, response []byte
}

// alloc allocates the request buffer.
func (s *state) alloc(size uint32) []byte {
	s.request = make([]byte, max(size, 1))
	return s.request
}

// resolve handles the request in the first size bytes of the request buffer.
func (s *state) resolve(size uint32) []byte {
	if uint64(size) > uint64(len(s.request)) {
		s.response = appendError(nil, errFrame)
	} else {
		s.response = Answer(s.request[:size:size], s.merge)
	}
	return s.response
}

// Answer decodes a request frame, calls merge and returns the response frame. It handles the
// store's calls and can be used in tests. It is safe on any input. The values passed to merge
// alias frame.
func Answer(frame []byte, merge func(Request) (Result, error)) []byte {
	r, err := decodeRequest(frame)
	if err != nil {
		return appendError(nil, err)
	}
	if merge == nil {
		return appendError(nil, errNoResolver)
	}
	result, err := merge(r)
	if err != nil {
		return appendError(nil, err)
	}
	return appendResult(nil, r, result)
}
