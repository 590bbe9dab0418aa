package measure

import (
	"encoding/binary"
	"hash/fnv"
	"math"
	"math/rand/v2"
)

// These constants are those of YCSB's scrambled Zipfian distribution. It draws from ten billion ranks
// whatever the number of keys, so the most popular key always gets about 3.8 % of the requests.
const (
	zipfConstant = 0.99
	zipfRanks    = 10_000_000_000
)

// zipf draws the ranks 0 to n-1, and rank r with a probability proportional to 1/(r+1)^theta. It
// uses the method of Gray et al., "Quickly Generating Billion-Record Synthetic Databases", which is
// exact for the first two ranks and approximates the others. rand.Zipf needs a theta above 1.
type zipf struct {
	n, theta          float64
	zeta2, zetaN, eta float64
}

func newZipf(n, theta float64) zipf {
	z := zipf{n: n, theta: theta, zeta2: zeta(2, theta), zetaN: zeta(n, theta)}
	z.eta = (1 - math.Pow(2/n, 1-theta)) / (1 - z.zeta2/z.zetaN)
	return z
}

// rank maps u, which is uniform in [0, 1), to a rank.
func (z zipf) rank(u float64) uint64 {
	switch {
	case u*z.zetaN < 1:
		return 0
	case u*z.zetaN < z.zeta2:
		return 1
	}
	return uint64(min(z.n*math.Pow(z.eta*(u-1)+1, 1/(1-z.theta)), z.n-1))
}

// zeta returns the sum of 1/i^theta for i from 1 to n. Beyond the first terms, it integrates.
func zeta(n, theta float64) float64 {
	terms := min(n, 10_000)
	sum := 0.0
	for i := 1.0; i <= terms; i++ {
		sum += math.Pow(i, -theta)
	}
	return sum + (math.Pow(n+0.5, 1-theta)-math.Pow(terms+0.5, 1-theta))/(1-theta)
}

// distribution draws the number of a key.
type distribution func(*rand.Rand) int

func uniform(keys int) distribution {
	return func(rnd *rand.Rand) int { return rnd.IntN(keys) }
}

// scrambledZipfian hashes the ranks, so that popular keys are not neighbours.
func scrambledZipfian(keys int) distribution {
	z := newZipf(zipfRanks, zipfConstant)
	return func(rnd *rand.Rand) int {
		var rank [8]byte
		binary.LittleEndian.PutUint64(rank[:], z.rank(rnd.Float64()))
		h := fnv.New64a()
		_, _ = h.Write(rank[:]) // never fails
		return int(h.Sum64() % uint64(keys))
	}
}
