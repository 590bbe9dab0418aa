package record

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"dynamo/node/model/causal"
)

func sampleActor() causal.Actor {
	return causal.Actor{Node: causal.NodeID{0xaa}, Incarnation: 2, Seq: 3}
}

func sampleAgeRecord() AgeRecord {
	return AgeRecord{Keyspace: 7, Start: LogPosition{0x1000, 9}, TimeMs: 0x1234, Bytes: 0x300, Dots: causal.Dots{{Actor: sampleActor(), From: 5, To: 8}}}
}

func sampleHistoryEntry() (key, value []byte) {
	o, dot := causal.Object{}.PutWithHistory(causal.Basis{}, sampleActor(), causal.Value{Bytes: []byte("v")})
	key = AppendHistoryKey(nil, 7, dot)
	return key, AppendHistoryEntry(nil, key, o.Versions[0])
}

func TestHistoryGoldenBytes(t *testing.T) {
	ageKey, ageValue := sampleAgeRecord().Encode()
	key, value := sampleHistoryEntry()
	const node = "aa000000000000000000000000000000"
	for _, c := range []struct {
		got  []byte
		want string
	}{
		{ageKey, "76" + "0000000000000007" + "61" + "0000000000001000"},
		{ageValue, "01" + "0000000000001234" + "0000000000000009" + "00000300" + "01" + node + "02030503" + "ced8cf9b"},
		{key, "76" + "0000000000000007" + "65" + node + "00000002" + "0000000000000003" + "0000000000000001"},
		{value, "010002" + "077d0679abfeb57333e295e7990e6c2c" + "0201" + node + "020301" + "011c01000100000001760100" + "d37696e3"},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
	if got, err := DecodeAgeRecord(ageKey, ageValue); err != nil || !reflect.DeepEqual(got, sampleAgeRecord()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func FuzzDecodeAgeRecord(f *testing.F) {
	key, value := sampleAgeRecord().Encode()
	f.Add(key, value[1:len(value)-ChecksumBytes])
	f.Fuzz(func(t *testing.T, key, body []byte) {
		value := AppendBlob(nil, key, body) // the fuzzer cannot guess a checksum
		a, err := DecodeAgeRecord(key, value)
		if err != nil {
			return
		}
		if k, v := a.Encode(); !bytes.Equal(k, key) || !bytes.Equal(v, value) || AgeRecordBytes(a.Dots) != len(k)+len(v) {
			t.Fatalf("%x %x is encoded again as %x %x", key, value, k, v)
		}
	})
}

func FuzzDecodeHistoryEntry(f *testing.F) {
	key, value := sampleHistoryEntry()
	f.Add(key, value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if _, _, err := DecodeHistoryEntry(key, value); err != nil {
			return
		}
		for i := range len(key) + len(value) {
			b := append(bytes.Clone(key), value...)
			b[i] ^= 1
			if _, _, err := DecodeHistoryEntry(b[:len(key)], b[len(key):]); err == nil {
				t.Fatalf("a flipped bit in byte %d was not noticed", i)
			}
		}
	})
}
