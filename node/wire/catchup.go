package wire

// A node that is catching up after an unclean shutdown says so in its replies, and they count beside those of the
// other owners. Releases before 0.6 reject these fields. They know only replicas that do not count.

// WithoutCatchingUp changes a reply in place, so that releases before 0.6 can decode it. It reports false if the
// reply has no such form, and the request must fail.
func WithoutCatchingUp(reply Message) (ok bool) {
	switch m := reply.(type) {
	case *ReadReply:
		m.Unsure, m.CatchingUp = m.Unsure || m.CatchingUp, false
	case *ReadManyReply:
		for _, r := range m.Replies {
			if r != nil {
				WithoutCatchingUp(r)
			}
		}
	case *KeysReply:
		m.Unsure, m.CatchingUp = m.Unsure || m.CatchingUp, false
	case *ReceiptsReply:
		m.Unsure, m.CatchingUp = m.Unsure || m.CatchingUp, false
	case *ReceiptsCheckReply:
		for i, state := range m.States {
			if state == ReceiptCatchingUp {
				m.States[i] = ReceiptUnsure
			}
		}
	case *Vote:
		return len(m.Behind) == 0
	}
	return true
}
