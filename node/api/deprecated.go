package api

import "github.com/prometheus/client_golang/prometheus"

// Answered is the former name of RequestMetrics.
//
// Deprecated: Use [Server.RequestMetrics].
func (s *Server) Answered() prometheus.Gatherer { return s.RequestMetrics() }
