package causal

// The version of an operation keeps its request, so that a merge can run it again:
//
//	request := u8 flags (needsValue)  bytes id  fullValue
//
// The body may hold a secret that the value does not, such as a password that the resolver hashes. So only package replay
// may ask for it, and it goes wherever the version loses its base.
const requestNeedsValue = 1

// Request is an operation as its client has sent it.
type Request struct {
	// Value has the body, its content type and its time, and the deadline and metadata of the request. If the operation keeps
	// the deadline, this one applies only to a value that it creates.
	Value
	// ID is the id that the resolver gets.
	ID string
	// NeedsValue means that the client has asked for a refusal if the key has no value.
	NeedsValue bool
}

// WithRequest returns c with the operation that has made its version. c must have the flag [AsRequest].
func (c Change) WithRequest(r *Request) Change {
	const overheadBytes = 32
	b := make([]byte, 0, overheadBytes+len(r.ID)+len(r.ContentType)+len(r.Bytes))
	c.request = AppendFullValue(appendBytes(append(b, flag(r.NeedsValue, requestNeedsValue)), r.ID), &r.Value)
	return c
}

// WithRequestOf returns c with the fields that other has for running its request again.
func (c Change) WithRequestOf(other Change) Change {
	c.ClearedMs, c.DefaultExpiresMs, c.request = other.ClearedMs, other.DefaultExpiresMs, other.request
	return c
}

// IsOperation reports whether the version keeps a request.
func (v *Version) IsOperation() bool { return v.History != nil && len(v.History.request) > 0 }

// Request returns the operation that has made v, if v keeps an intact one.
func (v *Version) Request() (r Request, found bool) {
	if !v.IsOperation() {
		return r, false
	}
	d := decoder{b: v.History.request}
	r.NeedsValue = d.flags(requestNeedsValue) != 0
	r.ID = string(d.take(d.uvarint()))
	value, rest, err := DecodeFullValue(d.b)
	r.Value = value
	return r, d.err == nil && err == nil && len(rest) == 0
}
