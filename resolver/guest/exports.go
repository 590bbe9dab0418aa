//go:build wasip1

package guest

import "unsafe"

// alloc allocates a request buffer of size bytes and returns its address.
//
//go:wasmexport dynamo_alloc
func alloc(size uint32) uint32 { return address(module.alloc(size)) }

// resolveV1 merges the request in the buffer from alloc. It returns the address of the response
// in the upper 32 bits and its length in the lower.
//
//go:wasmexport dynamo_resolve_v1
func resolveV1(_, size uint32) uint64 {
	response := module.resolve(size)
	return uint64(address(response))<<32 | uint64(len(response))
}

func address(b []byte) uint32 { return uint32(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }
