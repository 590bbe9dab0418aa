package assembly

import (
	"testing"

	"dynamo/internal/assert"
)

// memStore is a metaStore in memory.
type memStore map[string][]byte

func (m memStore) Meta(name string) ([]byte, bool, error) {
	b, ok := m[name]
	return b, ok, nil
}

func (m memStore) PutMeta(name string, value []byte) error {
	m[name] = value
	return nil
}

func TestVerdicts(t *testing.T) {
	disk := memStore{}
	f := storedVerdicts{disk}
	sha, other := [32]byte{0xab, 1}, [32]byte{2}
	if err := f.Put(other, ""); err != nil || len(disk) != 0 {
		t.Errorf("%v, %v", disk, err)
	}
	assert.OK(t, f.Put(sha, "too slow"))
	const name = "module-verdict/ab01000000000000000000000000000000000000000000000000000000000000"
	if string(disk[name]) != "\x01too slow" {
		t.Errorf("on disk %q", disk)
	}
	if reason, ok, err := f.Get(sha); reason != "too slow" || !ok || err != nil {
		t.Errorf("%q, %v, %v", reason, ok, err)
	}
	assert.OK(t, f.Put(sha, ""))
	if _, ok, err := f.Get(sha); ok || err != nil {
		t.Errorf("%v, %v", ok, err)
	}
	disk[name] = []byte{9}
	if _, _, err := f.Get(sha); err == nil {
		t.Error("Get accepted an unknown format version")
	}
	if err := f.Put(sha, ""); err != nil || len(disk[name]) != 0 {
		t.Errorf("%v, %v", disk, err)
	}
}
