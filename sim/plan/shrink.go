package plan

import "slices"

// Shrink searches for a smaller plan that still fails. It removes faults, in chunks of decreasing
// size, then reduces the clients and the length. It calls fails at most tries times, in a
// deterministic order.
func Shrink(p Plan, fails func(Plan) bool, tries int) Plan {
	try := func(q Plan) bool {
		if tries <= 0 {
			return false
		}
		tries--
		if !fails(q) {
			return false
		}
		p = q
		return true
	}
	for size := (len(p.Faults) + 1) / 2; size > 0 && len(p.Faults) > 0; size /= 2 {
		for from := 0; from < len(p.Faults); {
			q := p
			q.Faults = slices.Delete(slices.Clone(p.Faults), from, min(from+size, len(p.Faults)))
			if !try(q) {
				from += size
			}
		}
	}
	for p.Clients > 1 {
		q := p
		q.Clients--
		if !try(q) {
			break
		}
	}
	for p.Length > minLength {
		q := p
		q.Length = max(p.Length/2, minLength)
		q.Faults = slices.DeleteFunc(slices.Clone(p.Faults), func(f Fault) bool { return f.At >= q.Length })
		if !try(q) {
			break
		}
	}
	return p
}

// minLength is the shortest run that Shrink tries.
const minLength = 1e9 // 1 s in nanoseconds
