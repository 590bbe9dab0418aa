// Package metrics exports the statistics of a node's components to Prometheus. Start reading at
// [NewRegistry]. Package api adds the metrics of HTTP requests to that registry.
//
// "make reference" copies the help texts of both packages to docs/reference/metrics.md.
package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"dynamo/node/api/grants"
	"dynamo/node/assembly/reload"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/diskwatch"
	"dynamo/node/cluster/peer"
	"dynamo/node/cluster/reporting"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/repair"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// Sources are the components that a scrape reads. All fields but Certificates and DroppedLogLines are required.
type Sources struct {
	Self         string
	Release      string
	Store        Store
	Members      Members
	Merger       Merger
	Census       *reporting.Counter
	Certificates []*reload.Certificate

	Issuers         func() []grants.IssuerStatus
	PeerStats       func() peer.Stats
	RepairStats     func() repair.Stats
	CorruptionStats func() repair.CorruptionStats
	Forks           func() map[string]repair.ForkCounts
	VoteStats       func() coordinator.VoteStats
	MergeStats      func() coordinator.MergeStats
	Usage           func() []schema.KeyspaceUsage
	Horizons        func() []schema.KeyspaceHorizon
	// Jobs returns the states of each group of background jobs.
	Jobs func() []map[string]jobs.State
	// ClockOffsets returns how far each member's clock is ahead of the cluster's time.
	ClockOffsets func() map[string]time.Duration
	// DroppedLogLines returns the number of lines that the log has lost.
	DroppedLogLines func() uint64
	// Aside returns the member that has handed over its queues because it is slow, or "".
	Aside func() string
	// Started reports whether startup has finished.
	Started func() bool
	// Readiness returns the error that /readyz reports, or nil.
	Readiness func() error
}

// Store provides the statistics of the local database.
type Store interface {
	Stats() store.Stats
	HintStats() map[string]store.HintStat
	HistoryStats() store.HistoryStats
	Space() store.SpaceStats
	ExpiredKeys() uint64
	Stalled() error
	Slow() error
}

// Members is the node's view of the cluster.
type Members interface {
	View() *cluster.View
	Reachable(id string) bool
	Responding(id string) bool
	DiskHung(id string) bool
}

// Merger provides the statistics and states of resolvers.
type Merger interface {
	Totals() conflict.Totals
	Loaded(module [32]byte) bool
	Quarantined(conflict.Policy) *conflict.Quarantine
	Quarantines() map[string]conflict.Quarantine
}

// NewRegistry returns the node's metrics. Each node has its own registry, so that several nodes can
// run in one process.
func NewRegistry(s Sources) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collector{&s, new(diskwatch.LastKnown[[]prometheus.Metric])})
	return r
}

// collector reads the counters of the node's components on each scrape.
type collector struct {
	*Sources
	last *diskwatch.LastKnown[[]prometheus.Metric]
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	var all []prometheus.Metric
	c.availability(sink{&all})
	c.stall(sink{&all})
	all = append(all, c.last.Get(c.Store.Slow() != nil, c.figures)...)
	for _, metric := range all {
		ch <- metric
	}
}

// figures returns all metrics but those of availability and stall. It may wait for the disk.
func (c collector) figures() (all []prometheus.Metric) {
	m := sink{&all}
	c.store(m)
	c.versionLog(m)
	c.disk(m)
	c.peers(m)
	c.certificates(m)
	c.issuers(m)
	c.jobs(m)
	c.repair(m)
	c.resolvers(m)
	c.votes(m)
	c.members(m)
	c.backups(m)
	c.conflicts(m)
	c.keyspaces(m)
	c.log(m)
	return all
}

func (c collector) log(m sink) {
	var dropped uint64
	if c.DroppedLogLines != nil {
		dropped = c.DroppedLogLines()
	}
	m.counter("log_dropped_lines_total", "Log lines that were dropped because standard error was blocked or failed.", dropped)
}

// sink appends metrics to a list.
type sink struct{ list *[]prometheus.Metric }

func (s sink) counter(name, help string, v uint64, labels ...string) {
	s.send(prometheus.CounterValue, name, help, float64(v), labels)
}

// seconds exports a duration as a counter.
func (s sink) seconds(name, help string, seconds float64, labels ...string) {
	s.send(prometheus.CounterValue, name, help, seconds, labels)
}

func (s sink) gauge(name, help string, v float64, labels ...string) {
	s.send(prometheus.GaugeValue, name, help, v, labels)
}

// send takes labels as name, value, name, value.
func (s sink) send(t prometheus.ValueType, name, help string, v float64, labels []string) {
	l := prometheus.Labels{}
	for i := 0; i+1 < len(labels); i += 2 {
		l[labels[i]] = labels[i+1]
	}
	*s.list = append(*s.list, prometheus.MustNewConstMetric(prometheus.NewDesc("dynamo_"+name, help, nil, l), t, v))
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
