//go:build wasip1

package merge3

// marker tells the store that the module needs ancestors. It is never called.
//
//go:wasmexport dynamo_merge3
func marker() {}
