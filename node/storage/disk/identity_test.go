package disk

import (
	"bytes"
	"encoding/hex"
	"log/slog"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// Identity changes are tested in package store, because they need a database.

func TestGoldenIdentity(t *testing.T) {
	got := identityFile{
		Identity: Identity{Node: causal.NodeID{9, 8, 7}, Incarnation: 3, Boot: 5}, stop: Clean, seq: 77, state: [32]byte{0xaa},
	}.encode()
	want := "01" + "09080700000000000000000000000000" + "00000003" + "0000000000000005" + "01" + "000000000000004d" +
		"aa" + hex.EncodeToString(make([]byte, 31)) + "1b509a41"
	if hex.EncodeToString(got) != want {
		t.Errorf("\n got %x\nwant %s", got, want)
	}
}

func FuzzDecodeIdentity(f *testing.F) {
	f.Add(identityFile{Identity: Identity{Node: causal.NodeID{1}, Incarnation: 1, Boot: 1}, seq: 5}.encode())
	f.Add([]byte{identityV1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if id, err := decodeIdentity(b); err == nil && !bytes.Equal(id.encode(), b) {
			t.Errorf("%x does not round-trip", b)
		}
	})
}

// On a full disk, recording a clean shutdown succeeds and the next boot fails.
func TestFullDisk(t *testing.T) {
	full := false
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full && (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite) { // overwrites still succeed
			return syscall.ENOSPC
		}
		return nil
	}))
	assert.OK(t, fs.MkdirAll("/d/db", 0o755))
	db, err := pebble.Open("/d/db", &pebble.Options{FS: fs, Logger: pebble.DefaultLogger})
	assert.OK(t, err)
	assert.OK(t, db.Close())
	log, random := slog.New(slog.DiscardHandler), rand.NewChaCha8([32]byte{1})
	boot := func() (*IdentityStore, Stop, error) { return Boot(fs, "/d", "/d/db", random, log) }
	for range 2 { // the reserve file must be recreated
		full = false
		id, _, err := boot()
		assert.OK(t, err)
		full = true
		if err := id.Mark(fs, "/d/db", Clean); err != nil {
			t.Fatalf("no clean mark on the full disk: %v", err)
		}
		if _, _, err := boot(); !NoSpace(err) {
			t.Fatalf("a boot on the full disk: %v", err)
		}
	}
	full = false
	if _, stop, err := boot(); err != nil || stop != Clean {
		t.Errorf("stop %v, %v; want %v, nil", stop, err, Clean)
	}
}
