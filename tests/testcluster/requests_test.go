package testcluster

import "testing"

func TestSumSamples(t *testing.T) {
	const page = `# HELP bytes Sent and received bytes.
bytes{direction="in",peer="n 2"} 1
bytes{direction="out",peer="n 2"} 2
bytes{direction="out",other_peer="n 2"} 4
bytes_total 8
broken x
`
	for _, tt := range []struct {
		selector string
		sum      float64
		samples  int
	}{
		{`bytes`, 7, 3},
		{`bytes_total`, 8, 1},
		{`bytes{direction="out"}`, 6, 2},
		{`bytes{peer="n 2"}`, 3, 2},
		{`bytes{peer="n"}`, 0, 0},
		{`byte`, 0, 0},
	} {
		sum, samples, err := SumSamples(page, tt.selector)
		if sum != tt.sum || samples != tt.samples || err != nil {
			t.Errorf("%s: got %v from %d samples, %v; want %v from %d", tt.selector, sum, samples, err, tt.sum, tt.samples)
		}
	}
	if _, _, err := SumSamples(page, "broken"); err == nil {
		t.Error("a sample without a number was accepted")
	}
}
