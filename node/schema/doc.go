// Package schema defines the JSON documents of the HTTP API, for both the server and its clients.
// Each file covers one group of routes. Start with [Answer], the state of a key, and [Problem], the
// error response.
package schema
