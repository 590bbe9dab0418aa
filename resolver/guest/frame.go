package guest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// requestMagic starts a request. It is "DYM1" in little-endian order.
const requestMagic = 0x314d5944

// Request and sibling flags. Unknown flags are ignored.
const (
	flagThreeWay  = 1 << 1
	flagValidated = 1 << 3
	flagDeleted   = 1 << 0
	flagAncestor  = 1 << 1
)

// siblingMinBytes is the size of a sibling with empty content type and value.
const siblingMinBytes = 4 + 8 + 4 + 4

// Response statuses.
const (
	statusValue   = 0
	statusDeleted = 1
	statusKeep    = 2
	statusError   = 3
	statusSelect  = 4
)

var (
	errFrame      = errors.New("malformed request frame")
	errNoResolver = errors.New("the module has no resolver: guest.Resolver was not called")
	errNoResult   = errors.New("the resolver returned neither a result nor an error")
)

// reader decodes the little-endian integers and length-prefixed byte strings of a frame. After a
// short read, truncated is set and all reads return zero.
type reader struct {
	rest      []byte
	truncated bool
}

func (r *reader) take(n uint64) []byte {
	if r.truncated || uint64(len(r.rest)) < n {
		r.truncated = true
		return nil
	}
	taken := r.rest[:n:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *reader) u32() uint32 {
	if b := r.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (r *reader) u64() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (r *reader) bytes() []byte { return r.take(uint64(r.u32())) }

// record returns the next record and its flags.
func (r *reader) record() (Sibling, uint32) {
	flags := r.u32()
	return Sibling{Deleted: flags&flagDeleted != 0, TimeMs: r.u64(), ContentType: string(r.bytes()), Value: r.bytes()}, flags
}

// decodeRequest reads
//
//	request = u32 magic, u32 flags, bytes keyspace, bytes key, u32 count, count * sibling
//	sibling = u32 flags, u64 time in ms, bytes content type, bytes value
//
// and separates the ancestor, which must come first, from the siblings. The result aliases frame,
// and its size is proportional to that of frame.
func decodeRequest(frame []byte) (Request, error) {
	f := &reader{rest: frame}
	if f.u32() != requestMagic {
		return Request{}, errFrame
	}
	requestFlags := f.u32()
	threeWay := requestFlags&flagThreeWay != 0
	r := Request{Keyspace: string(f.bytes()), Key: f.bytes(), Validated: requestFlags&flagValidated != 0}
	count := f.u32()
	if uint64(count)*siblingMinBytes > uint64(len(f.rest)) {
		return Request{}, errFrame
	}
	r.Siblings = make([]Sibling, 0, count)
	for i := range count {
		s, flags := f.record()
		switch {
		case flags&flagAncestor == 0:
			r.Siblings = append(r.Siblings, s)
		case i > 0:
			return Request{}, errFrame
		case threeWay:
			r.Ancestor, r.siblingOffset = &s, 1
		default: // release 0.1 sends an ancestor while testing the two-way laws; ignore it
			r.siblingOffset = 1
		}
	}
	if f.truncated || len(f.rest) != 0 {
		return Request{}, errFrame
	}
	r.New = threeWay && r.Ancestor == nil
	return r, nil
}

// appendResult appends the frame of r's result to dst.
func appendResult(dst []byte, r Request, result Result) []byte {
	switch result.kind {
	case kindValue:
		return appendResponse(dst, statusValue, result.contentType, result.payload)
	case kindDeleted:
		return appendResponse(dst, statusDeleted, "", nil)
	case kindKeep:
		return appendResponse(dst, statusKeep, "", nil)
	case kindSelect:
		if result.index < 0 || result.index >= len(r.Siblings) {
			return appendError(dst, fmt.Errorf("sibling %d selected of %d", result.index, len(r.Siblings)))
		}
		return appendResponse(dst, statusSelect, "", binary.LittleEndian.AppendUint32(nil, uint32(result.index+r.siblingOffset)))
	}
	return appendError(dst, errNoResult)
}

// appendError appends an error response.
func appendError(dst []byte, err error) []byte {
	return appendResponse(dst, statusError, "", []byte(err.Error()))
}

// appendResponse appends a response = u32 status, bytes content type, bytes payload.
func appendResponse(dst []byte, status uint32, contentType string, payload []byte) []byte {
	dst = slices.Grow(dst, 12+len(contentType)+len(payload))
	dst = binary.LittleEndian.AppendUint32(dst, status)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(contentType)))
	dst = append(dst, contentType...)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(payload)))
	return append(dst, payload...)
}
