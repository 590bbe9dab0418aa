package measure

import (
	"fmt"
	"runtime"
	"time"
)

// sample is the sum of the turns of one load.
type sample struct {
	traffic
	serverCPU     time.Duration // including backgroundCPU
	backgroundCPU time.Duration // of the servers, between their turns
	othersCPU     time.Duration // of the other stores, during the turns
	peakBytes     int
}

// sustainedRate returns the operations per second that the store would reach alone and without pauses. Its background
// work would then compete with the requests, and that of the other stores would not. Both are converted to the time
// that they need on all cores.
func (m *sample) sustainedRate() float64 {
	correction := (m.backgroundCPU - m.othersCPU) / time.Duration(runtime.NumCPU())
	return float64(m.ops()) / (m.elapsed + correction).Seconds()
}

// summarize returns the rate, latencies and costs of a load.
func (s *session) summarize(sum sample) (figures, error) {
	if err := sum.check(); err != nil {
		return nil, err
	}
	if sum.err != nil {
		fmt.Fprintf(s.progress, "WARNING: %d requests failed, such as: %v\n", sum.failed, sum.err)
	}
	f := figures{
		failedRequests: float64(sum.failed),
		loadSeconds:    sum.elapsed.Seconds(),
		opsPerSecond:   sum.sustainedRate(),
		peakMemory:     float64(sum.peakBytes) / (1 << 20),
	}
	f.divide(cpuPerOp, micros(sum.serverCPU), float64(sum.ops()))
	f.divide(clientCPUPerOp, micros(sum.clientCPU), float64(sum.ops()))
	f.divide(backgroundPercent, 100*micros(sum.backgroundCPU), micros(sum.serverCPU))
	f.divide(othersCores, micros(sum.othersCPU), micros(sum.elapsed))
	f.latencies(sum.reads, readP50, readP99, readP999)
	f.latencies(sum.writes, writeP50, writeP99, writeP999)
	return f, nil
}
