package hostile

import (
	"bytes"
	"encoding/binary"

	"dynamo/internal/wasm"
)

// HostCalls returns modules that stress the host functions.
func HostCalls() []Attack {
	const n = 64 * mib
	fdWrite, fdRead := wasi("fd_write", "iiii"), wasi("fd_read", "iiii")
	random, poll, clock := wasi("random_get", "ii"), wasi("poll_oneoff", "iiii"), wasi("clock_time_get", "iIi")
	say := wasm.Import{Module: "dynamo", Name: "log", Params: "ii"}
	// 1000 iovecs that each cover the whole memory.
	vectors := bytes.Repeat(binary.LittleEndian.AppendUint32(make([]byte, 4), n), 1000)
	with := func(f wasm.Import, code []byte) moduleSpec {
		p := runs(wasm.Forever(code)).withPages(defaultMaxPages).importing(f)
		p.Data = append(p.Data, wasm.ActiveData(heapAt, vectors))
		return p
	}
	drop := ops(wasm.OpDrop)
	// about calls a function such as fd_write or fd_read on the iovecs.
	about := func(fd, count int64) []byte {
		return cat(wasm.I32(fd), wasm.I32(heapAt), wasm.I32(count), wasm.I32(8), wasm.Call(0), drop)
	}
	out := []Attack{
		exhausts("random_get of 64 MiB in a loop", with(random, cat(wasm.I32(0), wasm.I32(n), wasm.Call(0), drop))),
		exhausts("random_get of 4 GiB in a loop", with(random, cat(wasm.I32(0), wasm.I32(-1), wasm.Call(0), drop))),
		exhausts("random_get of one byte in a loop", with(random, cat(wasm.I32(0), wasm.I32(1), wasm.Call(0), drop))),
		exhausts("fd_write of 64 GB in a loop", with(fdWrite, about(2, 1000))),
		exhausts("fd_write of 64 MB to standard output in a loop", with(fdWrite, about(1, 1))),
		exhausts("fd_write of 2^32-1 vectors in a loop", with(fdWrite, about(2, -1))),
		exhausts("fd_write of nothing in a loop", with(fdWrite, about(2, 0))),
		exhausts("fd_read of 64 GB in a loop", with(fdRead, about(0, 1000))),
		exhausts("poll_oneoff of 1024 in a loop", with(poll, cat(wasm.I32(heapAt), wasm.I32(n/2), wasm.I32(1024), wasm.I32(8), wasm.Call(0), drop))),
		exhausts("poll_oneoff that waits for years in a loop", with(poll, cat(wasm.I32(n/2), wasm.I32(n/4), wasm.I32(1), wasm.I32(8), wasm.Call(0), drop))),
		exhausts("clock_time_get in a loop", with(clock, cat(wasm.I32(1), wasm.I64(0), wasm.I32(8), wasm.Call(0), drop))),
		exhausts("sched_yield in a loop", with(wasi("sched_yield", ""), cat(wasm.Call(0), drop))),
		exhausts("dynamo.log of 64 MiB in a loop", with(say, cat(wasm.I32(0), wasm.I32(n), wasm.Call(0)))),
		exhausts("dynamo.log of 4 GiB in a loop", with(say, cat(wasm.I32(0), wasm.I32(-1), wasm.Call(0)))),
		fails("proc_exit", "exit", runs(cat(wasm.I32(0), wasm.Call(0))).importing(wasm.Import{Module: "wasi_snapshot_preview1", Name: "proc_exit", Params: "i"})),
	}
	return append(out, commands(fdWrite, fdRead)...)
}

// commands returns misbehaving modules in the command form, which use standard input and output.
func commands(fdWrite, fdRead wasm.Import) []Attack {
	program := func(imported wasm.Import, code []byte) moduleSpec {
		p := moduleSpec{wasm.Module{Imports: []wasm.Import{imported}, Funcs: []wasm.Func{{Code: code}}, Memory: wasm.Pages(16)}}
		p.Exports = []wasm.Export{wasm.ExportMemory(), wasm.ExportFunc("_start", 1)}
		p.Data = [][]byte{wasm.ActiveData(64, binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, heapAt), 64<<10))}
		return p
	}
	about := func(fd int64) []byte {
		return cat(wasm.I32(fd), wasm.I32(64), wasm.I32(1), wasm.I32(8), wasm.Call(0), ops(wasm.OpDrop))
	}
	return []Attack{
		fails("command that prints without end", "oversize", program(fdWrite, wasm.Forever(about(1)))),
		exhausts("command that complains without end", program(fdWrite, wasm.Forever(about(2)))),
		exhausts("command that reads without end", program(fdRead, wasm.Forever(about(0)))),
		fails("command that says nothing", "invalid_output", program(fdRead, nil)),
		fails("command that prints zeros", "invalid_output", program(fdWrite, about(1))),
		exhausts("command that loops", program(fdRead, wasm.Forever())),
	}
}
