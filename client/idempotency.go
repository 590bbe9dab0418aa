package client

import (
	"crypto/rand"
	"hash/crc32"
	"strconv"
	"sync"
)

// namePool identifies a set of names. A key hashes to one of keyPools pools, which have one name each.
type namePool int

const (
	keyPools            = 1024
	sharedPool namePool = keyPools
)

// poolOf returns the pool of the key with the given URL path.
func poolOf(path string) namePool { return namePool(crc32.ChecksumIEEE([]byte(path)) % keyPools) }

// operationKeys issues the idempotency keys of operations, in the form NAME/NUMBER with a random NAME.
//
// Nodes recognize a retry by any key. But resolvers such as pn-counter keep an entry for each name
// permanently, so a new name for each operation would grow the value without limit. They also need
// the operations of a name to be sequential, so a name is reused only after its operation has ended.
//
// A key stores the names of its operations with their ranges of numbers, and each write copies them. If all keys
// shared the names, each would store every name, and a range for every operation. So an operation
// takes the name in its key's pool. If that is in use, it takes a shared one, as a batch does.
type operationKeys struct {
	mu   sync.Mutex
	idle map[namePool][]operationKey
}

type operationKey struct {
	pool   namePool
	name   string
	number uint64
}

func (k operationKey) String() string { return k.name + "/" + strconv.FormatUint(k.number, 10) }

// take returns a key that has never been used.
func (o *operationKeys) take(pool namePool) operationKey {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.idle == nil {
		o.idle = map[namePool][]operationKey{}
	}
	idle, hasName := o.idle[pool]
	if hasName && len(idle) == 0 {
		pool = sharedPool
		idle = o.idle[pool]
	}
	if len(idle) == 0 {
		o.idle[pool] = nil // records that the pool has a name, which is in use
		return operationKey{pool, randomName(), 1}
	}
	k := idle[len(idle)-1]
	o.idle[pool] = idle[:len(idle)-1]
	k.number++
	return k
}

// release allows the reuse of k's name. Its operation must not be undecided.
func (o *operationKeys) release(k operationKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.idle[k.pool] = append(o.idle[k.pool], k)
}

// retire replaces the name of k, whose operation is undecided.
func (o *operationKeys) retire(k operationKey) { o.release(operationKey{k.pool, randomName(), 0}) }

// randomName returns 80 random bits.
func randomName() string { return rand.Text()[:16] }
