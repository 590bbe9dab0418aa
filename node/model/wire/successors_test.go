package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

func sampleSuccessors() *ObjectsPut {
	return &ObjectsPut{
		KeyspaceID: 5, Generation: 300, Entries: []ListEntry{{Key: []byte("k"), Object: []byte{1}}}, Buffered: true,
		Successions: []record.Succession{{Previous: causal.Hash{1}, Hash: causal.Hash{2}, TreeChange: [16]byte{3}}},
	}
}

func TestSuccessorsRejectAnyFlippedBit(t *testing.T) {
	b := sampleSuccessors().AppendTo(nil)
	for bit := range 8 * len(b) {
		damaged := bytes.Clone(b)
		damaged[bit/8] ^= 1 << (bit % 8)
		if _, err := Decode(KindSuccessors, damaged); !errors.Is(err, ErrMalformed) {
			t.Errorf("bit %d: got %v, want ErrMalformed", bit, err)
		}
	}
}

// FuzzSuccessors adds the checksum to its input, because FuzzDecode does not get past that.
func FuzzSuccessors(f *testing.F) {
	const checksumBytes = 4
	for _, change := range []func(*ObjectsPut){
		func(*ObjectsPut) {},
		func(m *ObjectsPut) {
			m.Receipts = [][]causal.Receipt{{{ID: causal.WriteID{1}, Dot: causal.Dot{Counter: 3}}}}
		},
		func(m *ObjectsPut) { m.Entries = append(m.Entries, m.Entries...) },
		func(m *ObjectsPut) { m.Entries = nil },
	} {
		m := sampleSuccessors()
		change(m)
		f.Add(m.AppendTo(nil)[checksumBytes:])
	}
	f.Add(binary.AppendUvarint([]byte{0}, 1<<40))
	f.Fuzz(func(t *testing.T, body []byte) {
		b := append(binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, record.Castagnoli())), body...)
		decoded, err := Decode(KindSuccessors, b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("got %v, want ErrMalformed", err)
			}
			return
		}
		m := decoded.(*ObjectsPut)
		if len(m.Successions) != len(m.Entries) {
			t.Fatalf("%d successions for %d entries", len(m.Successions), len(m.Entries))
		}
		if again := m.AppendTo(nil); m.Kind() != KindSuccessors || !bytes.Equal(again, b) {
			t.Fatalf("%x encodes to %s %x", b, m.Kind(), again)
		}
	})
}
