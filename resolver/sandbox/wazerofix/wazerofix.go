// Package wazerofix corrects a fault in the amd64 compiler of wazero v1.12.0.
//
// A table tells wazero's register allocator which operands each machine instruction reads. It omits that a select of
// floats or vectors reads its destination. If the allocator evicts that register, the select yields another variable
// (https://github.com/wazero/wazero/issues/2534). Package fuel cannot replace the instruction, as it does remainders,
// because it does not know the types of operands.
//
// Delete this package when a release of wazero has the fix.
package wazerofix

import (
	"sync"
	_ "unsafe" // for go:linkname
)

// useKinds is wazero's table, indexed by instruction. On other architectures it is all zeros.
//
//go:linkname useKinds github.com/tetratelabs/wazero/internal/engine/wazevo/backend/isa/amd64.useKinds
var useKinds [len(faultyKinds)]byte

// faultyKinds is the table of wazero v1.12.0.
const faultyKinds = "\x00\x01\x03\x02\x00\x02\x00\x00\x00\x01\x02\x02\x02\x02\x02\x04\x03\x03\x03\x01" +
	"\x03\x00\x00\x03\x02\x02\x04\x00\x02\x02\x00\x00\x00\x00\x03\x03\x08\x09\x01\x02" +
	"\x02\x01\x02\x01\x04\x05\x01\x01\x01\x0b\x0c\x02\x06\x07\x01\x04\x02\x08\x0a"

// Indexes in useKinds. Both instructions read the same operands.
const (
	integerSelect = 20 // cmove
	floatSelect   = 51 // xmmCMov
)

var once sync.Once

// Apply corrects the table for the whole process. Call it before creating a wazero runtime. It leaves any other table
// unchanged, because a program that imports package resolver may be built with a later wazero.
func Apply() {
	once.Do(func() {
		if string(useKinds[:]) == faultyKinds {
			useKinds[floatSelect] = useKinds[integerSelect]
		}
	})
}
