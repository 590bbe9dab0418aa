//go:build !unix

package client

// canCheckIdleConns is false because this system has no portable read that does not wait. All requests
// then use net/http, which watches its idle connections with goroutines.
const canCheckIdleConns = false

func isQuiet(uintptr) bool { return false }
