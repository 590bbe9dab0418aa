//go:build wasip1

package features

import "unsafe"

//go:wasmexport dynamo_features_v1
func featuresV1() uint32 { return module.bits }

//go:wasmexport dynamo_samples_v1
func samplesV1() uint64 { return pack(module.samples) }

//go:wasmexport dynamo_operations_v1
func operationsV1() uint64 { return pack(module.operations) }

// updateV1 handles a request in the buffer that dynamo_alloc of package guest returned.
//
//go:wasmexport dynamo_update_v1
func updateV1(request *byte, size uint32) uint64 {
	return pack(module.handleUpdate(unsafe.Slice(request, size)))
}

// pack returns the address of b in the upper 32 bits and its length in the lower.
func pack(b []byte) uint64 {
	return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b))))<<32 | uint64(len(b))
}
