package wire

import "encoding/binary"

// Complaint tells a node that it is slow for the sender.
type Complaint struct {
	// RoundTripMs is the shortest of the node's recent response times.
	RoundTripMs uint64
}

// Kind implements Message.
func (*Complaint) Kind() Kind { return KindComplaint }

// AppendTo implements Message.
func (m *Complaint) AppendTo(dst []byte) []byte { return binary.AppendUvarint(dst, m.RoundTripMs) }

// QueueNotice tells a node whether the sender has handed over its queues.
type QueueNotice struct{ HandedOver bool }

// Kind implements Message.
func (*QueueNotice) Kind() Kind { return KindQueueNotice }

// AppendTo implements Message.
func (m *QueueNotice) AppendTo(dst []byte) []byte { return AppendFlags(dst, m.HandedOver) }
