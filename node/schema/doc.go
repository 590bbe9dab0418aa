// Package schema defines the JSON documents of the HTTP API, for both the server and its clients.
// Each file covers one group of routes. Start with [Answer], the state of a key, and [Problem], the
// error response.
//
// "make reference" copies the comments of types and fields into the OpenAPI description, so write them for users of
// the API. A comment above a field also describes the later fields that it names.
package schema
