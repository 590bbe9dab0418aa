package wire

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/merkle"
	"dynamo/node/model/paxos"
	"dynamo/node/model/record"
	"dynamo/node/problem"
)

// fill sets v, and every exported field below it, to a random value. A new field of a message is thus
// covered without a change here, unless only some of its values are valid: see restrict.
func fill(t *rapid.T, v reflect.Value) {
	switch p := v.Addr().Interface().(type) {
	case *causal.Dots:
		for range rapid.IntRange(0, 3).Draw(t, "dots") {
			actor := causal.Actor{Seq: rapid.Uint64Range(1, 3).Draw(t, "actor")}
			*p = p.Union(causal.DotsOf(causal.Dot{Actor: actor, Counter: rapid.Uint64Range(1, 9).Draw(t, "dot")}))
		}
		return
	case *causal.Value:
		*p = causal.Value{ContentType: "text/plain", TimeMs: rapid.Uint64().Draw(t, "time")}
		fill(t, reflect.ValueOf(&p.Bytes).Elem())
		return
	case *causal.WriteFlags:
		*p = causal.WriteFlags(rapid.ByteMax(byte(causal.AllWriteFlags)).Draw(t, "flags"))
		return
	case *problem.Error:
		for _, field := range []any{&p.Code, &p.Detail, &p.Retryable, &p.MaybeStored} {
			fill(t, reflect.ValueOf(field).Elem())
		}
		return
	}
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "bool"))
	case v.Kind() == reflect.String:
		v.SetString(rapid.StringN(0, 20, 40).Draw(t, "string"))
	case v.CanInt():
		v.SetInt(int64(rapid.Int32().Draw(t, "int")))
	case v.CanUint():
		v.SetUint(rapid.Uint64Max(1<<min(v.Type().Bits(), 62)-1).Draw(t, "uint")) // ballots have 62 bits
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem())
	case v.Kind() == reflect.Struct:
		for info, field := range v.Fields() {
			isSent := field.CanSet() && info.Tag.Get("wire") != "-"
			if isSent && (field.Kind() != reflect.Pointer || rapid.Bool().Draw(t, "present")) {
				fill(t, field)
			}
		}
		restrict(v.Addr().Interface())
	case v.Kind() == reflect.Slice:
		if n := rapid.IntRange(0, 3).Draw(t, "length"); n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		fallthrough
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			fill(t, v.Index(i))
		}
	default:
		t.Fatalf("cannot generate a %s", v.Type())
	}
}

// restrict brings the fields of m that depend on each other, or have a range, to valid values.
func restrict(m any) {
	switch m := m.(type) {
	case *Apply:
		for i := range m.Log {
			m.Log[i] = append(m.Log[i], make([]byte, causal.SummaryBytes)...)
		}
	case *Change:
		if !m.LocalR && !m.LocalW {
			m.Zone = ""
		}
	case *ChangeReply:
		m.Coordinator = ""
		if m.Quorum != "" {
			m.Quorum = kv.ScopeLocal
		}
		if !m.Brief {
			m.ETag, m.ExpiresMs = "", 0
		}
	case *Minted:
		m.Coordinator, m.StoredMs = "", 0
	case *ClockReply:
		m.UnixMs %= 1 << 46
	case *HistoryReply:
		m.Entries = slices.Repeat([][]byte{make([]byte, causal.SummaryBytes)}, int(m.Dots.Count()))
		if m.Dots.Empty() {
			m.Entries, m.More = nil, false
		}
	case *VersionsPut:
		for i := range m.Entries {
			m.Entries[i] = append(m.Entries[i], make([]byte, causal.SummaryBytes)...)
		}
	case *ObjectsPut:
		if m.Whole = slices.Repeat(m.Whole[:min(len(m.Whole), 1)], len(m.Entries)); len(m.Whole) == 0 {
			m.Whole = nil
		}
		if m.Successions != nil {
			m.Successions = append(m.Successions, make([]record.Succession, len(m.Entries))...)[:len(m.Entries)]
		}
		m.Receipts = receiptsForEach(m.Receipts, len(m.Entries))
		if m.Receipts != nil && m.Whole != nil {
			m.Whole[0][0] |= 1 // zeros stand for no hashes
		}
	case *Mint:
		if len(m.IDs) > 0 && len(m.Changes) > 0 {
			m.IDs = slices.Repeat(m.IDs[:1], len(m.Changes))
		} else {
			m.IDs = nil
		}
	case *MintReply:
		for _, r := range m.Results {
			r.Replayed, r.Quorum, r.Deferred = false, "", nil
		}
		m.Receipts = receiptsForEach(m.Receipts, len(m.Results))
	case *ProposeReply:
		m.Outcome %= paxos.Accepted + 1
	case *ReceiptsCheckReply:
		for i := range m.States {
			m.States[i] %= ReceiptPresent + 1
		}
	case *KeysReply:
		m.More = m.More && len(m.Keys) > 0
	case *BackupRead:
		m.Mode %= BackupReceipts + 1
		if m.Mode < BackupHinted {
			m.HintHolders = nil
		}
		if m.Mode < BackupReceipts {
			m.Known, m.Cursors = nil, nil
		}
	case *BackupPage:
		m.More = m.More && len(m.Entries) > 0
	case *TreeCompareReply:
		for i := range m.Verdicts {
			m.Verdicts[i] %= TreeUnready + 1
		}
	case *TreeDigests:
		m.Branch = int(uint(m.Branch)%(merkle.Branches+1)) - 1
	case *TreeKeys:
		m.From, m.To = m.From%(merkle.Positions+1), m.To%(merkle.Positions+1)
	}
}

// receiptsForEach pads or cuts lists to the length n. It returns nil if no receipt remains.
func receiptsForEach(lists [][]causal.Receipt, n int) [][]causal.Receipt {
	resized := make([][]causal.Receipt, n)
	copy(resized, lists)
	if len(slices.Concat(resized...)) == 0 {
		return nil
	}
	return resized
}

func TestRoundTrip(t *testing.T) {
	for _, kind := range Kinds() {
		t.Run(kind.String(), rapid.MakeCheck(func(t *rapid.T) {
			m := kind.Empty()
			fill(t, reflect.ValueOf(m).Elem())
			prefix := []byte("before")
			b := m.AppendTo(prefix)
			if !bytes.HasPrefix(b, prefix) {
				t.Fatalf("AppendTo overwrote the prefix")
			}
			back, err := Decode(m.Kind(), b[len(prefix):])
			if err != nil || !reflect.DeepEqual(back, m) {
				t.Fatalf("got %+v, %v; want %+v", back, err, m)
			}
		}))
	}
}
