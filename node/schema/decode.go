package schema

// DecodedValue is the content of a binary value, for display. It is empty for an unknown format, a
// partial update, and a document over 2 MiB or 100,000 items.
type DecodedValue struct {
	// Format is "yjs".
	Format string `json:"format,omitempty"`
	// Content has the root types of a Yjs document by name.
	Content map[string]any `json:"content,omitzero"`
}
