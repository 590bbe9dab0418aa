package main

import _ "unsafe" // for go:linkname

// startingStackSize is the runtime's initial goroutine stack size in bytes. If a Go release removes
// the variable, setting it has no effect.
//
//go:linkname startingStackSize runtime.startingStackSize
var startingStackSize uint32

// growStacks raises the initial stack size to one that suffices for most goroutines. Growing a
// stack is expensive in WebAssembly, and each simulated message uses several goroutines.
func growStacks() { startingStackSize = 16 << 10 }
