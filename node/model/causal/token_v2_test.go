package causal

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"testing"
	"time"
)

func sampleToken(kind TokenKind) Token {
	a := writer(1)
	t := Token{Kind: kind, Seen: Basis{Context: Context{{a, 5}}}, Nonce: [12]byte{0xcc}, Heads: Dots{{a, 5, 5}}}
	t.Partial, t.Operations, t.Activated = kind&1 != 0, kind&2 != 0, kind&4 != 0
	switch kind {
	case TokenMerged:
		t.Digest = Hash{0xdd}
	case TokenDetached:
		t.Written = Dot{a, 4}
	}
	return t
}

func TestGoldenTokenV2(t *testing.T) {
	k, issued := NewTokenKey("c", "secret"), time.UnixMilli(0x1234)
	for kind, c := range map[TokenKind]struct{ kindAndFlags, tail string }{
		TokenVersion:   {"02 02", ""},
		TokenMerged:    {"03 03", "dd000000000000000000000000000000"},
		TokenNothing:   {"04 04", ""},
		TokenSiblings:  {"05 05", ""},
		TokenDetached:  {"06 06", writer1Hex + "04"},
		TokenOperation: {"07 07", ""},
	} {
		body := fromHex(t, "02 0000000000001234 ed2d0f03397b6c95 01", writer1Hex, "05 00",
			c.kindAndFlags, "cc0000000000000000000000 01", writer1Hex, "05 00", c.tail)
		mac := k.mac(body)
		sealed, want := base64.RawURLEncoding.EncodeToString(append(body, mac[:]...)), sampleToken(kind)
		if got := k.SealToken("ks", []byte("key"), want, issued); got != sealed {
			t.Errorf("kind %d:\ngot  %s\nwant %s", kind, got, sealed)
		}
		for _, age := range []time.Duration{time.Hour, time.Hour + time.Millisecond} {
			want.Expired = age > time.Hour
			want.IssuedMs = uint64(issued.UnixMilli())
			if got, err := k.OpenToken(sealed, "ks", []byte("key"), issued.Add(age), time.Hour); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("kind %d after %s: %+v, %v", kind, age, got, err)
			}
		}
	}
}

// In a cluster without a secret, any client can compute the MAC.
func TestMalformedTokenV2(t *testing.T) {
	k, now := NewTokenKey("c", ""), time.UnixMilli(1)
	for name, token := range map[string]Token{
		"unknown kind":   {Kind: TokenOperation + 1},
		"too many heads": {Kind: TokenMerged, Heads: Dots{{writer(1), 1, maxTokenHeads + 1}}},
		"zero counter":   {Kind: TokenDetached, Written: Dot{writer(1), 0}},
		"huge counter":   {Kind: TokenDetached, Written: Dot{writer(1), math.MaxUint64}},
	} {
		if _, err := k.OpenToken(k.SealToken("ks", nil, token, now), "ks", nil, now, time.Hour); !errors.Is(err, ErrTokenMalformed) {
			t.Errorf("%s: got %v, want ErrTokenMalformed", name, err)
		}
	}
}

// Nodes of different releases must compute the same id for a retry.
func TestGoldenWriteIDs(t *testing.T) {
	token, value := sampleToken(TokenVersion), Value{Bytes: []byte("6"), ContentType: "t", TimeMs: 5}
	for want, got := range map[string]WriteID{
		"42565e0f4317530a058d3c6d2b939b1f": token.WriteID("", value),
		"6672df397da8f7d45365bd9be04aa764": token.WriteID("key", value),
		"bd908f35fc184bfc654eec5464316555": ParseOperationKey("a/1").WriteID(),
	} {
		if hex.EncodeToString(got[:]) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

// FuzzTokenV2 bypasses the MAC check, which FuzzTokenOpen cannot get past.
func FuzzTokenV2(f *testing.F) {
	for kind := TokenVersion; kind <= TokenOperation; kind++ {
		f.Add(appendExactToken(nil, new(sampleToken(kind))))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var token Token
		d := decoder{b: b}
		d.exactToken(&token)
		if d.end() == nil && !bytes.Equal(appendExactToken(nil, &token), b) {
			t.Fatalf("%x is not the encoding of %+v", b, token)
		}
	})
}
