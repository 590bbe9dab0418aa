package causal

import "encoding/binary"

// Receipt records that a write with an idempotency key was stored.
type Receipt struct {
	ID WriteID
	// Request is a hash of the request's content. A retry has the same.
	Request uint64
	// Dot is the version that the write made. It is zero until that version is minted.
	Dot Dot
	// ExpiresMs is the deadline of that version, or 0 for none.
	ExpiresMs uint64
}

// AppendReceipt appends the encoding of r:
//
//	receipt := 16 bytes write id  u64 request  actor  uvarint counter  uvarint expiresMs
func AppendReceipt(dst []byte, r Receipt) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, r.ID[:]...), r.Request)
	return binary.AppendUvarint(binary.AppendUvarint(AppendActor(dst, r.Dot.Actor), r.Dot.Counter), r.ExpiresMs)
}

// DecodeReceipt reads a receipt from the front of b and returns the rest.
func DecodeReceipt(b []byte) (r Receipt, rest []byte, err error) {
	d := decoder{b: b}
	var request [8]byte
	copy(r.ID[:], d.take(uint64(len(r.ID))))
	copy(request[:], d.take(8))
	r.Request, r.Dot, r.ExpiresMs = binary.BigEndian.Uint64(request[:]), Dot{d.actor(), d.uvarint()}, d.uvarint()
	return r, d.b, d.err
}
