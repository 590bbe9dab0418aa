//go:build wasip1

package merge3

// marker tells the store that the module needs ancestors. It is never called.
//
//go:wasmexport dynamo_merge3
func marker() {}

//go:wasmexport dynamo_validates_v1
func validatesV1() uint32 {
	if validator == nil {
		return 0
	}
	return 1
}
