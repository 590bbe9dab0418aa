// Package keyhash maps keys to partitions. Nodes and the Go client share it.
//
// It is not part of package ring, because "go mod tidy" in a program with the client would download the
// libraries that the tests of that package use.
package keyhash

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
)

// hashBuffer is the size of Hash's stack buffer: a length byte, a keyspace name of up to 255 bytes
// and a key of up to 1 KiB.
const hashBuffer = 1 + 255 + 1024

// Hash returns the position of a key on the 64-bit ring: the first 8 bytes, big-endian, of SHA-256
// over the byte len(keyspace), keyspace and key. The length byte distinguishes ("ab", "c") from
// ("a", "bc") for keyspace names of up to 255 bytes.
//
// It does not allocate for keys of up to 1 KiB.
func Hash(keyspace string, key []byte) uint64 {
	var buf [hashBuffer]byte
	if 1+len(keyspace)+len(key) > len(buf) {
		return hashLong(keyspace, key)
	}
	buf[0] = byte(len(keyspace))
	n := 1 + copy(buf[1:], keyspace)
	n += copy(buf[n:], key)
	sum := sha256.Sum256(buf[:n])
	return binary.BigEndian.Uint64(sum[:8])
}

func hashLong(keyspace string, key []byte) uint64 {
	h := sha256.New()
	h.Write([]byte{byte(len(keyspace))})
	h.Write([]byte(keyspace))
	h.Write(key)
	var sum [sha256.Size]byte
	return binary.BigEndian.Uint64(h.Sum(sum[:0]))
}

// Partition returns the partition of a hash on a ring of q partitions. q is a power of two.
func Partition(hash uint64, q int) int {
	return int(hash >> (64 - bits.TrailingZeros(uint(q))))
}
