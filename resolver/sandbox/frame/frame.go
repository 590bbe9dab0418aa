// Package frame encodes the messages between the host and a resolver module: [Request],
// [UpdateRequest] and [Response]. The function form uses binary frames (frame.go and update.go),
// and the command form uses JSON (json.go).
package frame

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

// requestMagic opens a request frame: "DYM1" in little-endian order.
const requestMagic = 0x314d5944

// Flags of the request and of a sibling. Unknown flags are ignored.
const (
	flagRequestAncestor = 1 << 0
	// flagThreeWay marks a request whose ancestor may affect the result. If the flag is set and the
	// request has no ancestor, the key had no previous value.
	//
	// Release 0.1 sent ancestors without this flag, and only while checking the laws of two-way
	// merges. To pass those checks, a three-way resolver must ignore an ancestor unless the flag is
	// set.
	flagThreeWay  = 1 << 1
	flagValidated = 1 << 3 // of the request
	flagDeleted   = 1 << 0
	flagAncestor  = 1 << 1
)

// headerMinBytes is the size of a request header with empty keyspace and key.
const headerMinBytes = 5 * 4

// siblingMinBytes is the size of a sibling with empty content type and value.
const siblingMinBytes = 4 + 8 + 4 + 4

// maxContentTypeBytes bounds a response's content type, which ends up in an
// HTTP header.
const maxContentTypeBytes = 255

// Sibling is one of the concurrent versions of a key.
type Sibling struct {
	Value       []byte
	ContentType string
	// TimeMs is when the version was written, in ms since 1970, by the writer's clock.
	TimeMs uint64
	// Deleted marks a concurrent delete; Value is empty then.
	Deleted bool
	// Ancestor marks the newest version that all siblings descend from. There
	// is at most one and it comes first.
	Ancestor bool
}

// Request is the input of a merge: the optional ancestor, then the siblings in canonical order.
type Request struct {
	Keyspace string
	Key      []byte
	Siblings []Sibling
	// New is true if there is no ancestor because the key had no previous value. It is false if the
	// ancestor is merely unknown.
	New bool
	// Validated tells a module not to validate the values. The store has found that they stem from valid writes.
	Validated bool
	// ClockMs sets the module's clock if it is later than all siblings. It is not encoded.
	ClockMs uint64
}

// Status is the kind of a Response.
type Status uint32

// Values of Status, as they are encoded in a binary response frame.
const (
	StatusValue   Status = 0 // the payload is the merged value
	StatusDeleted Status = 1 // delete the key
	StatusKeep    Status = 2 // keep the siblings
	StatusError   Status = 3 // the payload is an error message
	StatusSelect  Status = 4 // the result is one of the siblings, unchanged
)

// Response is the result that a module returns.
type Response struct {
	Status Status
	// ContentType applies to StatusValue. If it is empty, Merge uses the newest sibling's.
	ContentType string
	// Payload is the value of a StatusValue or the message of a StatusError.
	Payload []byte
	// Index applies to StatusSelect. It indexes Request.Siblings, including the ancestor.
	Index int
}

// Errors of the decoders.
var (
	// ErrMalformed reports an invalid encoding.
	ErrMalformed = errors.New("malformed")
	// ErrOversize reports a value that exceeds the size limit.
	ErrOversize = errors.New("too large")
)

// MaxMessageBytes is the length at which a module's error message is truncated.
const MaxMessageBytes = 1 << 10

// ResponseBytes returns the maximum size of a response frame with a value of valueBytes.
func ResponseBytes(valueBytes int) int { return 12 + maxContentTypeBytes + valueBytes }

// AppendRequest appends the frame of r to dst. A field of 4 GiB or more cannot
// be framed; Merge refuses requests long before that.
func AppendRequest(dst []byte, r Request) []byte {
	dst = slices.Grow(dst, RequestSize(r))
	var flags uint32
	if len(r.Siblings) > 0 && r.Siblings[0].Ancestor {
		flags |= flagRequestAncestor | flagThreeWay
	} else if r.New {
		flags |= flagThreeWay
	}
	if r.Validated {
		flags |= flagValidated
	}
	dst = appendHeader(dst, flags, r.Keyspace, r.Key, len(r.Siblings))
	for _, s := range r.Siblings {
		flags = 0
		if s.Deleted {
			flags |= flagDeleted
		}
		if s.Ancestor {
			flags |= flagAncestor
		}
		dst = appendRecord(dst, flags, s.TimeMs, s.ContentType, s.Value)
	}
	return dst
}

func appendHeader(dst []byte, flags uint32, keyspace string, key []byte, records int) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, requestMagic)
	dst = binary.LittleEndian.AppendUint32(dst, flags)
	dst = appendBytes(appendBytes(dst, keyspace), key)
	return binary.LittleEndian.AppendUint32(dst, uint32(records))
}

func appendRecord[T string | []byte](dst []byte, flags uint32, timeMs uint64, contentType string, value T) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, flags)
	dst = binary.LittleEndian.AppendUint64(dst, timeMs)
	return appendBytes(appendBytes(dst, contentType), value)
}

// RequestSize is the length of r's frame in bytes.
func RequestSize(r Request) int {
	n := headerMinBytes + len(r.Keyspace) + len(r.Key)
	for _, s := range r.Siblings {
		n += siblingMinBytes + len(s.ContentType) + len(s.Value)
	}
	return n
}

func appendBytes[T ~string | ~[]byte](dst []byte, b T) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(b))), b...)
}

// fields decodes little-endian fields. After a short read, bad is set and all reads return zero.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) take(n uint64) []byte {
	if f.bad || uint64(len(f.rest)) < n {
		f.bad = true
		return nil
	}
	taken := f.rest[:n]
	f.rest = f.rest[n:]
	return taken
}

func (f *fields) u32() uint32 {
	if b := f.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (f *fields) u64() uint64 {
	if b := f.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (f *fields) bytes() []byte { return f.take(uint64(f.u32())) }

// record returns a copy of the next record, and its flags.
func (f *fields) record() (Sibling, uint32) {
	flags := f.u32()
	s := Sibling{Deleted: flags&flagDeleted != 0, Ancestor: flags&flagAncestor != 0, TimeMs: f.u64()}
	s.ContentType, s.Value = string(f.bytes()), slices.Clone(f.bytes())
	return s, flags
}

// DecodeRequest decodes a request frame, for Go guests and tests. It is safe on arbitrary input and
// allocates memory in proportion to len(b). The result does not alias b.
func DecodeRequest(b []byte) (Request, error) {
	f := &fields{rest: b}
	if f.u32() != requestMagic {
		return Request{}, fmt.Errorf("request: %w: bad magic", ErrMalformed)
	}
	flags := f.u32()
	r := Request{Keyspace: string(f.bytes()), Key: slices.Clone(f.bytes()), New: flags&(flagThreeWay|flagRequestAncestor) == flagThreeWay}
	r.Validated = flags&flagValidated != 0
	count := uint64(f.u32())
	if count*siblingMinBytes > uint64(len(f.rest)) {
		return Request{}, fmt.Errorf("request: %w: %d siblings in %d bytes", ErrMalformed, count, len(f.rest))
	}
	for i := range count {
		s, _ := f.record()
		if s.Ancestor != (i == 0 && flags&flagRequestAncestor != 0) {
			return Request{}, fmt.Errorf("request: %w: ancestor flag of sibling %d", ErrMalformed, i)
		}
		r.Siblings = append(r.Siblings, s)
	}
	if count == 0 && flags&flagRequestAncestor != 0 {
		return Request{}, fmt.Errorf("request: %w: ancestor missing", ErrMalformed)
	}
	if f.bad || len(f.rest) != 0 {
		return Request{}, fmt.Errorf("request: %w: %d bytes", ErrMalformed, len(b))
	}
	return r, nil
}

// AppendResponse appends the frame of r to dst.
func AppendResponse(dst []byte, r Response) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(r.Status))
	dst = appendBytes(dst, r.ContentType)
	if r.Status == StatusSelect {
		dst = binary.LittleEndian.AppendUint32(dst, 4)
		return binary.LittleEndian.AppendUint32(dst, uint32(r.Index))
	}
	return appendBytes(dst, r.Payload)
}

// DecodeResponse decodes the response to a request with the given number of siblings, including the
// ancestor. The result does not alias b. It returns ErrOversize for a value above maxBytes, and
// ErrMalformed for any other problem.
func DecodeResponse(b []byte, siblings, maxBytes int) (Response, error) {
	return decodeResponse(b, nil, siblings, maxBytes)
}

// DecodeAnswer is like DecodeResponse, but saves an allocation: if the response has the same content
// type as a sibling, it reuses that sibling's string.
func DecodeAnswer(b []byte, siblings []Sibling, maxBytes int) (Response, error) {
	return decodeResponse(b, siblings, len(siblings), maxBytes)
}

func decodeResponse(b []byte, known []Sibling, siblings, maxBytes int) (Response, error) {
	f := &fields{rest: b}
	r := Response{Status: Status(f.u32())}
	r.ContentType = contentTypeOf(f.bytes(), known)
	payload := f.bytes()
	if f.bad || len(f.rest) != 0 {
		return Response{}, fmt.Errorf("%w: response of %d bytes is malformed", ErrMalformed, len(b))
	}
	if !validContentType(r.ContentType) {
		return Response{}, fmt.Errorf("%w: content type is longer than %d bytes or not printable ASCII", ErrMalformed, maxContentTypeBytes)
	}
	switch r.Status {
	case StatusValue:
		if len(payload) > maxBytes {
			return Response{}, fmt.Errorf("%w: value of %d bytes, limit %d", ErrOversize, len(payload), maxBytes)
		}
		r.Payload = append([]byte{}, payload...)
	case StatusError:
		r.Payload = slices.Clone(payload[:min(len(payload), MaxMessageBytes)])
	case StatusSelect:
		if len(payload) != 4 {
			return Response{}, fmt.Errorf("%w: index of %d bytes, want 4", ErrMalformed, len(payload))
		}
		i := binary.LittleEndian.Uint32(payload)
		if i > math.MaxInt32 || int(i) >= siblings {
			return Response{}, fmt.Errorf("%w: sibling %d selected of %d", ErrMalformed, i, siblings)
		}
		r.Index = int(i)
	case StatusDeleted, StatusKeep:
	default:
		return Response{}, fmt.Errorf("%w: unknown status %d", ErrMalformed, uint32(r.Status))
	}
	return r, nil
}

// contentTypeOf converts b to a string, reusing an equal content type of a sibling.
func contentTypeOf(b []byte, siblings []Sibling) string {
	for i := range siblings {
		if siblings[i].ContentType == string(b) {
			return siblings[i].ContentType
		}
	}
	return string(b)
}

// validContentType reports whether s is safe in an HTTP header: short and printable ASCII.
func validContentType(s string) bool {
	if len(s) > maxContentTypeBytes {
		return false
	}
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}
