package disk

import (
	"bytes"
	"encoding/hex"
	"testing"

	"dynamo/internal/assert"
)

// identityOf03 is the file that release 0.3 left after it had activated format 3 and stopped.
const identityOf03 = "02" + "97519854cb15430682997fdbab082db2" + "00000001" + "0000000000000001" + "01" + "0000000000000000" +
	"65b1b44dcdfe59f1ac0820607c01f1067803be203fe45df9089a068e244c13c6" + "e0a766f1"

func TestIdentityOfRelease03(t *testing.T) {
	old, err := hex.DecodeString(identityOf03)
	assert.OK(t, err)
	f, err := decodeIdentity(old)
	if err != nil || f.format != 3 || f.stop != Clean || f.Incarnation != 1 || f.Boot != 1 || f.Node[0] != 0x97 {
		t.Fatalf("got %+v, %v; want format 3 and a clean first boot", f, err)
	}
	if got := f.encode(); !bytes.Equal(got, old) {
		t.Errorf("without format 4, the file changes:\n got %x\nwant %x", got, old)
	}

	// Release 0.3 reports a newer release for an unknown version with a valid checksum.
	f.format = 4
	marked := f.encode()
	if body := len(old) - 4; marked[0] != 3 || !validChecksum(marked) || !bytes.Equal(marked[1:body], old[1:body]) {
		t.Errorf("with format 4: got %x, want version 3 and the same fields", marked)
	}
	if got, err := decodeIdentity(marked); err != nil || got != f {
		t.Errorf("got %+v, %v; want %+v", got, err, f)
	}
}

// Release 0.4 knows the versions up to 3, 0.6 those up to 4, and 0.7 those up to 5. They report a newer release for any other.
func TestIdentityMarksFormat(t *testing.T) {
	for format, version := range map[int]byte{5: 4, 6: 5, 7: 6} {
		f := identityFile{format: format}
		marked := f.encode()
		if marked[0] != version || !validChecksum(marked) {
			t.Errorf("got %x, want version %d and a valid checksum", marked, version)
		}
		got, err := decodeIdentity(marked)
		if err != nil || got != f {
			t.Errorf("got %+v, %v; want %+v", got, err, f)
		}
	}
}
