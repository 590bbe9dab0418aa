// Package api implements a node's HTTP API, which docs/reference/api.md and docs/reference/admin-api.md document. It
// parses and authorizes requests, calls the coordinator and writes the responses.
//
// [Serve] starts a [Server]. Start reading at handle.go, which has the steps that all requests
// share, and at routes.go. Each route is declared in the file of its handler.
//
// Keys come from the raw request target, because path normalization would map distinct keys to the
// same one. Size limits are enforced while a body is read.
//
// This directory is the layer for everything that knows HTTP: routes, headers, tokens, connections and the web
// console. A handler only translates; the decisions about keys are in node/replication and node/services. The
// packages of this layer are not a public API, and can change in any release.
package api
