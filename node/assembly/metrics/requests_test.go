package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestCountRequests(t *testing.T) {
	reg := prometheus.NewRegistry()
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "requests"}, []string{"route", "method", "status"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "seconds", Buckets: []float64{.0005, 30}}, []string{"route", "method"})
	reg.MustRegister(requests, seconds)
	const value, keys = "/v1/kv/{keyspace}/{key}", "/v1/kv/{keyspace}"
	for _, r := range [][3]string{
		{value, "GET", "200"}, {value, "HEAD", "404"}, {keys, "GET", "503"}, {value, "PUT", "204"}, {keys, "POST", "507"}, {"/v1/cluster", "GET", "500"},
	} {
		requests.WithLabelValues(r[0], r[1], r[2]).Inc()
		seconds.WithLabelValues(r[0], r[1]).Observe(.01)
	}
	got, err := CountRequests(reg)
	if err != nil || got.Reads != 3 || got.Writes != 2 || got.Errors != 2 {
		t.Errorf("%+v, %v", got, err)
	}
	if s := got.Seconds; len(s) != 3 || s["0.0005"] != 0 || s["30"] != 5 || s["+Inf"] != 5 {
		t.Errorf("%v", s)
	}
}
