package wire

// WithoutFull clears the field Full of a reply in place, because releases before 0.7 reject it.
func WithoutFull(reply Message) {
	switch m := reply.(type) {
	case *ReadReply:
		m.Full = false
	case *ReadManyReply:
		for _, r := range m.Replies {
			if r != nil {
				r.Full = false
			}
		}
	case *KeysReply:
		m.Full = false
	}
}
