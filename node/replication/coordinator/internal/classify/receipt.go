package classify

import (
	"encoding/binary"
	"strings"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// ReceiptsByID holds the receipts that a request has found.
type ReceiptsByID = map[causal.WriteID]causal.Receipt

// keyReused is the error for a request with the id of an earlier one, but another body. Its client may only have
// serialized the same value differently, so it must learn that the first one counts.
func keyReused() error {
	return &problem.Error{
		Code: problem.IdempotencyKeyReused,
		Detail: "the idempotency key was used for a request with another method, body or content type; " +
			"that first attempt is stored, and this request is not; use a new key only if this is a different write",
	}
}

// NewReceipt returns the receipt that the write would leave. The replica adds the dot of its version.
func (ch Change) NewReceipt() causal.Receipt {
	if ch.AttributesHash != 0 {
		return causal.Receipt{ID: ch.ID, Request: ch.AttributesHash} // the id covers the body
	}
	r := causal.Receipt{ID: ch.ID, Request: requestHash(ch.Value)}
	if ch.Base != nil {
		digest := ch.Base.Digest()
		r.Request ^= binary.BigEndian.Uint64(digest[8:])
	}
	return r
}

// requestHash returns Receipt.Request for a put or delete of v.
func requestHash(v causal.Value) uint64 {
	digest := v.Digest()
	return binary.BigEndian.Uint64(digest[:])
}

// FindReceipt looks for the write's receipt, and compares the write with the request that has left it.
func (ch *Change) FindReceipt(receipts ReceiptsByID) (r causal.Receipt, found bool, err error) {
	r, found = receipts[ch.ID]
	if !found || !ch.Keyed {
		return causal.Receipt{}, false, nil
	}
	return r, true, ch.compareWithFirst(r.Request)
}

// compareWithFirst fails unless the write is a retry of the first request with its id, which has the given hash.
func (ch *Change) compareWithFirst(first uint64) error {
	isRecomputed := ch.Exact && ch.Correction != nil // each attempt computes its value anew
	switch {
	case isNamedByContext(&ch.Write):
		if ch.hasOtherAttributes(first) {
			return contextReused()
		}
	case first != ch.NewReceipt().Request && !isRecomputed:
		return keyReused()
	}
	ch.isCompared = true
	return nil
}

// CompareWithVersion is like FindReceipt, for a retry that the planner has recognized by its id alone. Repair can bring
// a version to a replica before its receipt, and few exact writes ask other nodes for that.
func (ch *Change) CompareWithVersion(planner *replay.Planner, planned replay.Planned) error {
	if !planned.Retry || !ch.Keyed || ch.isCompared {
		return nil
	}
	first, found := planner.FirstAttempt(planned)
	if !found {
		return nil
	}
	return ch.compareWithFirst(requestHash(first))
}

// OperationKey parses the id of an operation, which has the form NAME/NUMBER. The leading zeros of the number
// count only in an id that the client has chosen.
func (ch Change) OperationKey(id string) causal.OperationKey {
	if ch.Keyed {
		return causal.ParsePaddedOperationKey(id)
	}
	return causal.ParseOperationKey(id)
}

// MayBePadded reports whether the number in the id of an operation can have leading zeros. Parsing costs a hash.
func MayBePadded(id string) bool { return strings.Contains(id, "/0") }

// ReceiptIDs returns the ids of the receipts that must be looked up for the write. An operation
// whose number has leading zeros needs two; see recordedKey.
func (ch Change) ReceiptIDs() (ids []causal.WriteID) {
	if ch.Operation && MayBePadded(ch.IdempotencyKey) {
		if unpadded := causal.ParseOperationKey(ch.IdempotencyKey).WriteID(); unpadded != ch.ID {
			ids = append(ids, unpadded)
		}
	}
	return append(ids, ch.ID)
}
