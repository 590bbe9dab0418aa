package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"sync"
)

// maxNames is the number of names in a namePool, and so limits a client's concurrent operations on
// one key. The cluster remembers only 256 names per key, and cannot recognize the retry of an
// operation whose name it has dropped.
const maxNames = 64

// namePool issues idempotency keys of the form NAME/NUMBER.
//
// A name has at most one operation in flight on each key, because resolvers such as pn-counter
// keep a total for each name. Operations take the first free name, so a key has to remember only
// as many names as it had concurrent operations.
type namePool struct {
	mu    sync.Mutex
	names [maxNames]struct {
		text   string // empty before the first use and after retirement
		number uint64
	}
	keys map[string]*keyNames // by path, while the key has running or waiting operations
}

// keyNames tracks the names in use on one key.
type keyNames struct {
	slots chan struct{} // semaphore with capacity maxNames
	inUse [maxNames]bool
	refs  int
}

// acquire returns a new idempotency key for an operation on path, and waits if all names are in use.
// The caller must call release when the operation returns. If the operation may still take effect,
// the caller must set retire, so that its name is never used again.
func (p *namePool) acquire(ctx context.Context, path string) (id string, release func(retire bool), err error) {
	k := p.ref(path)
	select {
	case k.slots <- struct{}{}:
	case <-ctx.Done():
		p.unref(path)
		return "", nil, fmt.Errorf("%w: %w", errNotSent, ctx.Err())
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(k.inUse[:], false)
	k.inUse[i] = true
	name := &p.names[i]
	if name.text == "" {
		name.text, name.number = rand.Text()[:16], 0 // 80 random bits
	}
	name.number++
	text := name.text
	return text + "/" + strconv.FormatUint(name.number, 10), func(retire bool) {
		p.mu.Lock()
		k.inUse[i] = false
		if retire && name.text == text {
			name.text = ""
		}
		p.mu.Unlock()
		<-k.slots
		p.unref(path)
	}, nil
}

func (p *namePool) ref(path string) *keyNames {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.keys[path]
	if k == nil {
		k = &keyNames{slots: make(chan struct{}, maxNames)}
		p.keys[path] = k
	}
	k.refs++
	return k
}

func (p *namePool) unref(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.keys[path]
	if k.refs--; k.refs == 0 {
		delete(p.keys, path)
	}
}
