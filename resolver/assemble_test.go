package resolver

import "dynamo/internal/wasm"

func ops(b ...byte) []byte { return b }

var (
	trapOp       = ops(wasm.OpUnreachable)
	infiniteLoop = wasm.Forever()
)

// requestAddr is the address that dynamo_alloc returns in a resolverModule.
const requestAddr = 1024

// resolverModule returns a function-form module that stores response at address 16. Function 0 is
// dynamo_alloc. Function 1 is dynamo_resolve_v1, which runs code, or returns response if code is
// nil. The functions in more follow.
func resolverModule(response, code []byte, more ...wasm.Func) wasm.Module {
	if code == nil {
		code = wasm.I64(16<<32 | int64(len(response)))
	}
	a := wasm.Resolver(requestAddr, code).WithFuncs(more...)
	if response != nil {
		a = a.WithData(16, response)
	}
	return a
}
