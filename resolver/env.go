package resolver

import (
	"encoding/binary"
	"fmt"
	"unicode/utf16"

	"dynamo/resolver/sandbox/wasi"
)

// Common compilers import these functions from "env" by default. They are safe to provide, because
// they return no information to the module.
const (
	// growthNotice is called by Emscripten's allocator when the memory has grown.
	growthNotice = "emscripten_notify_memory_growth"
	// abort is called by AssemblyScript when an assertion fails, an index is out of range, or something is thrown.
	abort = "abort"
	// exitAborted is the exit code of a process that aborted.
	exitAborted = 134
	// maxScriptBytes limits the length of a logged AssemblyScript string.
	maxScriptBytes = 1000
)

func ignore(*wasi.World, wasi.Memory, []uint64) (uint32, *wasi.Stop) { return 0, nil }

// abortScript implements AssemblyScript's env.abort(message, file, line, column). It logs the
// message and terminates the module.
func abortScript(w *wasi.World, memory wasi.Memory, args []uint64) (uint32, *wasi.Stop) {
	w.AppendLog(fmt.Appendf(nil, "abort: %s in %s(%d:%d)\n", scriptText(memory, args[0]), scriptText(memory, args[1]), args[2], args[3]))
	return 0, &wasi.Stop{ExitCode: exitAborted}
}

// scriptText reads an AssemblyScript string: UTF-16 data at the address, preceded by its length in
// bytes. It returns "" for an invalid address.
func scriptText(memory wasi.Memory, at uint64) string {
	if at < 4 {
		return ""
	}
	size, ok := memory.Read(uint32(at)-4, 4)
	if !ok {
		return ""
	}
	b, _ := memory.Read(uint32(at), min(binary.LittleEndian.Uint32(size), maxScriptBytes))
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = binary.LittleEndian.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units))
}
