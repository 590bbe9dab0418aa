package client

import (
	"crypto/rand"
	"strconv"
	"sync"
)

// operationKeys issues the idempotency keys of operations, in the form NAME/NUMBER with a random NAME.
//
// Nodes recognize a retry by any key. But resolvers such as pn-counter keep an entry for each name
// permanently, so a new name for each operation would grow the value without limit. They also need
// the operations of a name to be sequential, so a name is reused only after its operation has ended.
type operationKeys struct {
	mu   sync.Mutex
	idle []operationKey
}

type operationKey struct {
	name   string
	number uint64
}

func (k operationKey) String() string { return k.name + "/" + strconv.FormatUint(k.number, 10) }

// take returns a key that has never been used.
func (o *operationKeys) take() operationKey {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.idle) == 0 {
		return operationKey{rand.Text()[:16], 1} // 80 random bits
	}
	k := o.idle[len(o.idle)-1]
	o.idle = o.idle[:len(o.idle)-1]
	return operationKey{k.name, k.number + 1}
}

// release allows the reuse of k's name. Its operation must not be undecided.
func (o *operationKeys) release(k operationKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.idle = append(o.idle, k)
}
