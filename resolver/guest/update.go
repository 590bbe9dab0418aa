package guest

import "errors"

// Flags of an update request and of its records.
const (
	flagUpdate      = 1 << 2
	flagOperation   = 1 << 2
	flagOperationID = 1 << 3
)

// UpdateRequest asks for one operation to be applied to a value. Package features registers the
// function that handles it.
type UpdateRequest struct {
	Keyspace string
	Key      []byte
	// Value is the current value. It is marked Deleted if the key has none.
	Value Sibling
	// Operation is the body that the client sent, and ContentType its media type.
	Operation   []byte
	ContentType string
	// TimeMs is the time of the operation in Unix milliseconds.
	TimeMs uint64
	// ID identifies the operation across retries: "NAME/NUMBER" or "NAME".
	ID string
}

// AnswerUpdate is like Answer for an update request. The function returns Value, Deleted, or Keep
// to leave the value unchanged. An error refuses the operation.
func AnswerUpdate(frame []byte, update func(UpdateRequest) (Result, error)) []byte {
	r, err := decodeUpdate(frame)
	if err != nil {
		return appendError(nil, err)
	}
	result, err := update(r)
	if err != nil {
		return appendError(nil, err)
	}
	if result.kind == kindSelect {
		return appendError(nil, errors.New("an update function cannot select a sibling"))
	}
	return appendResult(nil, Request{}, result)
}

// decodeUpdate decodes a request with three records: value, operation and ID. The result aliases frame.
func decodeUpdate(frame []byte) (UpdateRequest, error) {
	f := &reader{rest: frame}
	if f.u32() != requestMagic || f.u32()&flagUpdate == 0 {
		return UpdateRequest{}, errFrame
	}
	keyspace, key, count := string(f.bytes()), f.bytes(), f.u32()
	value, _ := f.record()
	op, opFlags := f.record()
	id, idFlags := f.record()
	if f.truncated || len(f.rest) != 0 || count != 3 || opFlags&flagOperation == 0 || idFlags&flagOperationID == 0 {
		return UpdateRequest{}, errFrame
	}
	return UpdateRequest{
		Keyspace: keyspace, Key: key, Value: value,
		Operation: op.Value, ContentType: op.ContentType, TimeMs: op.TimeMs, ID: string(id.Value),
	}, nil
}
