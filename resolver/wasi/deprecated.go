package wasi

// Say is the former name of AppendLog.
//
// Deprecated: Use [World.AppendLog].
func (w *World) Say(p []byte) { w.AppendLog(p) }

// SizeOfSecond is the former name of BufferLength.
//
// Deprecated: Use [BufferLength].
func SizeOfSecond(memory Memory, args []uint64) uint64 { return BufferLength(memory, args) }
