// Package route decides in which order a request of the Go client tries its endpoints. It keeps what the client knows
// about each endpoint, probes those that have failed, and follows the ring if the client routes by key.
//
// The client asks [Endpoints.OrderFor] before each pass, and reports each attempt to its [Endpoint] as an [Outcome].
// Whether a request may be sent again is for the client to decide. This package sends its own requests through a
// [Network], and knows neither headers nor errors of the API.
//
// Start reading at endpoints.go, and then endpoint.go and health.go.
package route
