package wire

// bulkRule tells when a request counts as bulk data. It is a column of the table kinds.
type bulkRule uint8

const (
	neverBulk bulkRule = iota
	// alwaysBulk is for requests that carry or return a page of entries, a module or the metadata.
	alwaysBulk
	// bulkIfLarge is for requests that carry values of one key. They implement sizedMessage.
	bulkIfLarge
)

// bulkThresholdBytes is the size above which a request with the rule bulkIfLarge is bulk data.
const bulkThresholdBytes = 64 << 10

// sizedMessage is a message whose size depends on a client's values.
type sizedMessage interface {
	// valueBytes returns the size of the fields that can be large.
	valueBytes() int
}

// IsBulk reports whether the request m or its reply may be large. Such requests use a separate
// connection, so that they do not delay small ones.
func IsBulk(m Message) bool {
	rule := m.Kind().info().bulk
	if rule != bulkIfLarge {
		return rule == alwaysBulk
	}
	sized, ok := m.(sizedMessage)
	return ok && sized.valueBytes() > bulkThresholdBytes
}

func (m *Apply) valueBytes() int {
	n := len(m.Object)
	for _, entry := range m.Log {
		n += len(entry)
	}
	return n
}

func (m *Accept) valueBytes() int { return len(m.Proposal) }

func (m *Change) valueBytes() int {
	n := len(m.Value.Bytes)
	if m.Base != nil {
		n += len(m.Base.Bytes)
	}
	return n
}
