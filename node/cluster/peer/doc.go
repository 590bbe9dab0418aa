// Package peer carries the messages of package wire between nodes. It has two implementations of
// [Transport] with the same behaviour: [TCP] for real clusters, and an in-memory [Network] for
// tests and simulation. Start with the interfaces in serve.go, then read tcp.go and conn.go.
//
// Calls are multiplexed over a connection by request ID, and replies may arrive in any order. Only
// the dialling node sends requests, so two nodes use at least one connection per direction:
//
//	request := u32 length  u8 version  u8 kind  u64 id  u32 timeoutMs  payload
//	reply   := u32 length  u8 version  u8 kind  u64 id  payload
//
// Integers are big-endian. length excludes itself. timeoutMs is the time until the caller's
// deadline, or 0 for none. See handshake.go for the handshake and
// docs/internals/decisions/0002-peer-protocol.md for the rationale.
//
// The handshake proves that both nodes know the cluster's secret. With Options.TLS, it and all
// frames travel inside mutual TLS. Otherwise the secret encrypts the frames; see encrypt.go.
package peer
