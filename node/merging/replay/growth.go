package replay

import "dynamo/node/model/causal"

// Size measures a value for a keyspace's quota. Even an empty value is larger than none.
func Size(v causal.Value) int {
	if v.Deleted {
		return 0
	}
	size := 1 + len(v.Bytes)
	for _, f := range v.Metadata {
		size += len(f.Name) + len(f.Value)
	}
	return size
}

// checkGrowth returns w.GrowthErr if result, the value after w, is larger than the current value.
func (p *Planner) checkGrowth(w Write, result causal.Value) error {
	if w.GrowthErr == nil || Size(result) <= p.currentSize() {
		return nil
	}
	return w.GrowthErr
}

// currentSize returns the size of the merged value or, if there is none, that of all siblings.
func (p *Planner) currentSize() (size int) {
	if s, err := p.Current(); err == nil {
		return Size(stateAt(s, p.replayer.ExpiryMs).Value)
	}
	for i := range p.siblings {
		size += Size(p.siblings[i].Value)
	}
	return size
}
