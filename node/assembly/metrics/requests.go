package metrics

import (
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"dynamo/node/schema"
)

// CountRequests sums the request metrics of the /v1/kv routes.
func CountRequests(answered prometheus.Gatherer) (schema.RequestCounts, error) {
	out := schema.RequestCounts{Seconds: make(map[string]uint64)}
	families, err := answered.Gather()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			labels := make(map[string]string)
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if !strings.HasPrefix(labels["route"], "/v1/kv/") {
				continue
			}
			if h := m.GetHistogram(); h != nil {
				for _, b := range h.GetBucket() {
					out.Seconds[strconv.FormatFloat(b.GetUpperBound(), 'g', -1, 64)] += b.GetCumulativeCount()
				}
				out.Seconds["+Inf"] += h.GetSampleCount()
				continue
			}
			n := uint64(m.GetCounter().GetValue())
			if labels["method"] == "GET" || labels["method"] == "HEAD" {
				out.Reads += n
			} else {
				out.Writes += n
			}
			if labels["status"] >= "500" {
				out.Errors += n
			}
		}
	}
	return out, err
}
