package salvage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A MANIFEST is a log of records in LevelDB's format. It consists of blocks, and a record has one
// chunk in each block that it touches:
//
//	chunk := u32 checksum  u16 length  u8 type  bytes
//
// Integers are little-endian. Pebble's reader takes every invalid chunk for the end of the file, even
// if valid records follow.
const (
	manifestBlockBytes = 32 << 10
	chunkHeaderBytes   = 7

	chunkFull, chunkFirst, chunkMiddle, chunkLast = 1, 2, 3, 4
)

// Manifest describes the records of a MANIFEST.
type Manifest struct {
	// Records counts the valid records.
	Records int
	// Torn is set if an incomplete or invalid record follows them. A crash can cause that.
	Torn bool
}

// ReadManifest verifies the checksums of a MANIFEST. It fails for damage that no crash can cause:
// pebble syncs each record before it starts the next one, and the first before it uses the file.
func ReadManifest(r io.Reader) (m Manifest, err error) {
	buf := make([]byte, manifestBlockBytes)
	inRecord := false
	for offset := 0; ; offset += len(buf) {
		n, err := io.ReadFull(r, buf)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return m, err
		}
		// The end of a block is padding if it has no room for a header.
		for at := 0; at < n && at+chunkHeaderBytes <= len(buf); {
			kind, size := parseChunk(buf[at:n])
			starts := kind == chunkFull || kind == chunkFirst
			continuesNothing := !starts && !inRecord
			switch {
			case starts && (m.Torn || inRecord):
				return m, fmt.Errorf("record %d is damaged, and another one follows at offset %d", m.Records+1, offset+at)
			case m.Torn || kind == 0 || continuesNothing:
				m.Torn = true
				size = 1 // the length may be wrong, so try every offset
			case kind == chunkFull || kind == chunkLast:
				m.Records, inRecord = m.Records+1, false
			default:
				inRecord = true
			}
			at += size
		}
	}
	m.Torn = m.Torn || inRecord
	if m.Records == 0 {
		return m, errors.New("the first record is damaged or missing")
	}
	return m, nil
}

// parseChunk returns the type and size of the chunk at the start of b, or zeros if it is invalid.
func parseChunk(b []byte) (kind byte, size int) {
	if len(b) < chunkHeaderBytes {
		return 0, 0
	}
	kind, size = b[6], chunkHeaderBytes+int(binary.LittleEndian.Uint16(b[4:]))
	if kind < chunkFull || kind > chunkLast || size > len(b) {
		return 0, 0
	}
	crc := crc32.Checksum(b[6:size], crc32.MakeTable(crc32.Castagnoli))
	if (crc>>15|crc<<17)+0xa282ead8 != binary.LittleEndian.Uint32(b) { // LevelDB's mask
		return 0, 0
	}
	return kind, size
}
