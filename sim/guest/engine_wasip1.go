package main

import (
	"unsafe"

	"dynamo/resolver"
	"dynamo/sim/merger"
)

// engine returns an engine that runs resolvers in the host.
func engine() resolver.Engine { return merger.Engine{Call: call} }

// hostCall sends the n bytes at p to the host and returns the length of the response. hostAnswer
// then copies the response to p.
//
//go:wasmimport dynamo_simulator call
func hostCall(p unsafe.Pointer, n uint32) uint32

//go:wasmimport dynamo_simulator answer
func hostAnswer(p unsafe.Pointer, n uint32)

func call(b []byte) []byte {
	n := hostCall(unsafe.Pointer(unsafe.SliceData(b)), uint32(len(b)))
	out := make([]byte, n)
	if n > 0 {
		hostAnswer(unsafe.Pointer(unsafe.SliceData(out)), n)
	}
	return out
}
