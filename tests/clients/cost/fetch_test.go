package cost

import "testing"

// BenchmarkTypeScriptRequest compares the CPU time of a get or a put of the TypeScript client to that of a bare fetch.
func BenchmarkTypeScriptRequest(b *testing.B) {
	args := append([]string{"testdata/fetch.mjs"}, startNodes(b)...)
	program("node", args...).report(b, "client-cpu-µs/op", "fetch-cpu-µs/op")
}
