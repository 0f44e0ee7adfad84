package bench

import (
	"math"
	"math/rand/v2"
)

// zipfianSkew is the exponent that YCSB uses.
const zipfianSkew = 0.99

// A zipfian draws ranks from 0 to n-1, where rank r has a probability proportional to 1/(r+1)^zipfianSkew.
//
// It uses the approximation in Gray et al., "Quickly Generating Billion-Record Synthetic Databases" (SIGMOD 1994), as
// YCSB does. [rand.Zipf] only supports exponents above 1.
type zipfian struct {
	n     int
	zetaN float64 // the sum of all weights
	zeta2 float64 // the sum of the first two weights
	eta   float64
}

func newZipfian(n int) *zipfian {
	z := &zipfian{n: n, zetaN: zeta(n), zeta2: zeta(2)}
	z.eta = (1 - math.Pow(2/float64(n), 1-zipfianSkew)) / (1 - z.zeta2/z.zetaN)
	return z
}

func zeta(n int) float64 {
	sum := 0.0
	for rank := 1; rank <= n; rank++ {
		sum += math.Pow(float64(rank), -zipfianSkew)
	}
	return sum
}

func (z *zipfian) next(rng *rand.Rand) int {
	u := rng.Float64()
	switch weight := u * z.zetaN; {
	case weight < 1:
		return 0
	case weight < z.zeta2:
		return 1
	}
	rank := float64(z.n) * math.Pow(z.eta*u-z.eta+1, 1/(1-zipfianSkew))
	return min(int(rank), z.n-1)
}
