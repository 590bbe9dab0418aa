package tablefs

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
)

// If the checksum of a block is wrong, pebble looks for a flipped bit, only to name it in the error. It computes the
// checksum up to 327,680 times, which takes seconds for a value of 100 KB, on every read. No option turns that
// off, so badBlockFile verifies large blocks first, and pebble never sees one that is corrupt.

// minVerifiedBytes is the size from which a read of a table is verified. Pebble reads either one whole block, or
// the footer, which is far smaller than this. Its search in a smaller block takes milliseconds.
const minVerifiedBytes = 8 << 10

// verifyLargeBlock returns a corruption error if the result of a read is a large block with a wrong checksum. The
// last four bytes of a block are the masked CRC-32C of the others, as in LevelDB.
func verifyLargeBlock(block []byte, offset int64) error {
	if len(block) < minVerifiedBytes {
		return nil
	}
	const maskDelta = 0xa282ead8
	end := len(block) - crc32.Size
	crc := crc32.Checksum(block[:end], record.Castagnoli())
	if masked := (crc>>15 | crc<<17) + maskDelta; masked != binary.LittleEndian.Uint32(block[end:]) {
		return fmt.Errorf("%w: checksum mismatch in the block of %d bytes at offset %d", pebble.ErrCorruption, len(block), offset)
	}
	return nil
}
