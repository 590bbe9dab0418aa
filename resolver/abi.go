package resolver

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"dynamo/resolver/sandbox/frame"
)

// Request and response types, defined in package frame.
type (
	// Request is the input of a merge: the optional ancestor, then the siblings in canonical order.
	Request = frame.Request
	// UpdateRequest asks a module to apply one operation to a value.
	UpdateRequest = frame.UpdateRequest
	// Sibling is one of the concurrent versions of a key.
	Sibling = frame.Sibling
	// Response is the result that a module returns.
	Response = frame.Response
	// Status is the kind of a Response.
	Status = frame.Status
)

// Values of Status. A module in the command form (see ABICommand) cannot return StatusSelect.
const (
	StatusValue   = frame.StatusValue
	StatusDeleted = frame.StatusDeleted
	StatusKeep    = frame.StatusKeep
	StatusError   = frame.StatusError
	StatusSelect  = frame.StatusSelect
)

// identityTag prefixes a manifest, so that its hash cannot equal the hash of a module.
const identityTag = "dynamo.resolver.config.v1\x00"

// Identity returns the hash that identifies a resolver version: the SHA-256 of the module, or of
// its Manifest if there is a configuration.
func Identity(module, config []byte) [32]byte {
	if len(config) == 0 {
		return sha256.Sum256(module)
	}
	return sha256.Sum256(Manifest(module, config))
}

// Manifest returns "dynamo.resolver.config.v1", a zero byte, the SHA-256 of the module and the
// SHA-256 of the configuration. A node uses it to fetch and verify both parts of a version.
func Manifest(module, config []byte) []byte {
	m, c := sha256.Sum256(module), sha256.Sum256(config)
	return slices.Concat([]byte(identityTag), m[:], c[:])
}

// ParseManifest returns the hashes in a manifest. ok is false if b is not a manifest.
func ParseManifest(b []byte) (module, config [32]byte, ok bool) {
	rest, ok := bytes.CutPrefix(b, []byte(identityTag))
	if !ok || len(rest) != len(module)+len(config) {
		return module, config, false
	}
	return [32]byte(rest[:32]), [32]byte(rest[32:]), true
}
