package resolver

import (
	"context"
	"slices"
	"sync"
	"time"
)

// pool holds idle instances in their module's initial state. It is safe for concurrent use.
type pool struct {
	perModule     int
	maxBytes      uint64
	sweepInterval time.Duration // idle instances are closed after one to two intervals

	// modules includes every module with idle instances, and count and bytes are their totals. The
	// timer is set whenever an instance is idle and the pool is open.
	//
	// Hold mu for no more than tens of nanoseconds. Every merge locks it twice, and a goroutine that
	// has to block on it loses more time than a merge takes.
	mu struct {
		sync.Mutex
		modules map[*Module]*idle
		count   int
		bytes   uint64
		sweeps  uint64
		timer   *time.Timer
		closed  bool
	}
	sweeping sync.WaitGroup // counts a pending or running sweep
}

// idle holds the idle instances of one module.
type idle struct {
	list []*instance // most recently used last; guarded by pool.mu
	// cpuLocal suggests an instance that last ran on this CPU. Moving its memory between CPU caches
	// takes longer than a short merge. The suggested instance may be in use or closed.
	cpuLocal sync.Pool
}

func newPool(perModule int, maxBytes uint64, sweepInterval time.Duration) *pool {
	p := &pool{perModule: perModule, maxBytes: maxBytes, sweepInterval: sweepInterval}
	p.mu.modules = make(map[*Module]*idle)
	return p
}

// take returns an idle instance of the module, nil if there is none.
func (p *pool) take(m *Module) *instance {
	cpuLocal, _ := m.idle.cpuLocal.Get().(*instance)
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(m.idle.list) - 1
	if i < 0 {
		return nil
	}
	if at := slices.Index(m.idle.list, cpuLocal); at >= 0 {
		i = at
	}
	return p.remove(&m.idle, i)
}

// remove removes and returns the i-th instance of a module. p.mu must be held.
func (p *pool) remove(from *idle, i int) *instance {
	in := from.list[i]
	p.mu.count--
	p.mu.bytes -= in.size
	from.list = slices.Delete(from.list, i, i+1)
	return in
}

// put adds an instance, evicting the oldest ones if necessary. If it returns false, the caller must
// close the instance.
func (p *pool) put(m *Module, in *instance) bool {
	in.size = in.bytes()
	p.mu.Lock()
	if p.mu.closed || in.size > p.maxBytes || len(m.idle.list) >= p.perModule {
		p.mu.Unlock()
		return false
	}
	var out []*instance
	for p.mu.bytes+in.size > p.maxBytes {
		out = append(out, p.evict())
	}
	in.sweep = p.mu.sweeps
	if len(m.idle.list) == 0 && p.mu.modules[m] == nil {
		p.mu.modules[m] = &m.idle
	}
	m.idle.list = append(m.idle.list, in)
	p.mu.count++
	p.mu.bytes += in.size
	if p.mu.timer == nil {
		p.scheduleSweep()
	}
	p.mu.Unlock()
	m.idle.cpuLocal.Put(in)
	closeAll(out)
	return true
}

// evict removes one of the longest-idle instances. p.mu must be held and the pool must not be
// empty.
func (p *pool) evict() *instance {
	var from *idle
	for _, of := range p.mu.modules {
		if len(of.list) > 0 && (from == nil || of.list[0].sweep < from.list[0].sweep) {
			from = of
		}
	}
	return p.remove(from, 0)
}

// scheduleSweep sets the timer if necessary. p.mu must be held.
func (p *pool) scheduleSweep() {
	if p.mu.timer == nil && p.mu.count > 0 && !p.mu.closed {
		p.sweeping.Add(1)
		p.mu.timer = time.AfterFunc(p.sweepInterval, p.sweep)
	}
}

// sweep closes the instances that have been idle since before the previous sweep.
func (p *pool) sweep() {
	defer p.sweeping.Done()
	p.mu.Lock()
	p.mu.timer = nil
	var out []*instance
	for _, of := range p.mu.modules {
		// The oldest instances are at the front.
		for len(of.list) > 0 && of.list[0].sweep < p.mu.sweeps {
			out = append(out, p.remove(of, 0))
		}
	}
	p.mu.sweeps++
	p.scheduleSweep()
	p.mu.Unlock()
	closeAll(out)
}

// drop closes the idle instances of a module.
func (p *pool) drop(m *Module) {
	p.mu.Lock()
	var out []*instance
	for len(m.idle.list) > 0 {
		out = append(out, p.remove(&m.idle, 0))
	}
	delete(p.mu.modules, m)
	p.mu.Unlock()
	closeAll(out)
}

// close stops the sweeps. Instances are closed with their modules.
func (p *pool) close() {
	p.mu.Lock()
	p.mu.closed = true
	if t := p.mu.timer; t != nil && t.Stop() {
		p.sweeping.Done()
	}
	p.mu.Unlock()
	p.sweeping.Wait()
}

// stats counts idle instances and their bytes.
func (p *pool) stats() (instances int, bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.count, p.mu.bytes
}

func closeAll(instances []*instance) {
	for _, in := range instances {
		in.close(context.Background())
	}
}
