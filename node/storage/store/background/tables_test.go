package background

import (
	"bufio"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
)

// fullSyncFile has no partial sync, like a file on XFS or macOS.
type fullSyncFile struct {
	vfs.File
	writtenBytes, syncedBytes, syncs int
}

func (f *fullSyncFile) Fd() uintptr { return 0 }

func (f *fullSyncFile) Write(b []byte) (int, error) {
	f.writtenBytes += len(b)
	return len(b), nil
}

func (f *fullSyncFile) SyncTo(int64) (bool, error) {
	f.syncedBytes = f.writtenBytes
	f.syncs++
	return true, nil
}

func TestBufferAddsNoSyncs(t *testing.T) {
	var plain, buffered fullSyncFile
	for _, f := range []vfs.File{&plain, &bufferedFile{File: &buffered, w: bufio.NewWriterSize(&buffered, tableBufferBytes)}} {
		table := vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 512 << 10})
		block := make([]byte, 4000)
		for range 4000 {
			_, err := table.Write(block)
			assert.OK(t, err)
		}
	}
	if plain.syncs == 0 || buffered.syncs != plain.syncs || buffered.syncedBytes != plain.syncedBytes {
		t.Errorf("got %+v with the buffer, and %+v without", buffered, plain)
	}
}
