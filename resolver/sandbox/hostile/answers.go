package hostile

import (
	"encoding/binary"

	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// Pointers returns modules that give the host unusual request or response addresses.
func Pointers() []Attack {
	allocs := func(code []byte) moduleSpec {
		p := runs(nil)
		p.Funcs[alloc].Code = code
		return p
	}
	result := func(at, n uint32) moduleSpec {
		p := runs(nil)
		p.Funcs[resolve].Code = wasm.I64(int64(uint64(at)<<32 | uint64(n)))
		return p
	}
	const page = 64 << 10
	return []Attack{
		fails("dynamo_alloc gives -1", "invalid_output", allocs(wasm.I32(-1))),
		fails("dynamo_alloc gives the smallest number", "invalid_output", allocs(wasm.I32(-1<<31))),
		fails("dynamo_alloc gives the last byte", "invalid_output", allocs(wasm.I32(page-1))),
		fails("dynamo_alloc gives the end of the memory", "invalid_output", allocs(wasm.I32(page))),
		// The request overwrites the response, and its magic number is not a valid status.
		fails("dynamo_alloc gives the place of the answer", "invalid_output", allocs(wasm.I32(answerAt))),
		merges("dynamo_alloc gives 0", allocs(wasm.I32(0)).heapless()),
		fails("result beyond the end", "invalid_output", result(page-4, 22)),
		fails("result that wraps around", "invalid_output", result(1<<32-4, 22)),
		fails("result of 4 GiB", "oversize", result(answerAt, 1<<32-1)),
		fails("result of 0xffffffffffffffff", "oversize", result(1<<32-1, 1<<32-1)),
		fails("result of nothing", "invalid_output", result(answerAt, 0)),
	}
}

// heapless moves the response so that a request at address 0 does not overwrite it.
func (p moduleSpec) heapless() moduleSpec {
	raw := frame.AppendResponse(nil, frame.Response{Payload: []byte("merged")})
	p.Data = [][]byte{wasm.ActiveData(32<<10, raw)}
	p.Funcs[resolve].Code = wasm.I64(32<<10<<32 | int64(len(raw)))
	return p
}

// Answers returns modules with invalid or unusual responses.
func Answers() []Attack {
	u32 := func(n ...uint32) []byte {
		var b []byte
		for _, v := range n {
			b = binary.LittleEndian.AppendUint32(b, v)
		}
		return b
	}
	whole := frame.AppendResponse(nil, frame.Response{ContentType: "text/plain", Payload: []byte("merged")})
	raw := func(b []byte) moduleSpec { return answersRaw(b, nil) }
	large := answersRaw(u32(0, 0, 20*mib), nil).withPages(defaultMaxPages)
	large.Funcs[resolve].Code = wasm.I64(answerAt<<32 | (20*mib + 12))
	huge := answersRaw(u32(0, 0, 60*mib), nil).withPages(defaultMaxPages)
	huge.Funcs[resolve].Code = wasm.I64(answerAt<<32 | (60*mib + 12))
	return []Attack{
		fails("message that is not UTF-8", "guest_error", answers(frame.Response{Status: frame.StatusError, Payload: []byte("no\xff\xfe\r\nX-Injected: 1\x00")}, nil)),
		fails("message of 60 KB", "guest_error", answers(frame.Response{Status: frame.StatusError, Payload: make([]byte, 60_000)}, nil)),
		fails("keep", "keep", answers(frame.Response{Status: frame.StatusKeep}, nil)),
		fails("content type with a line end", "invalid_output", answers(frame.Response{ContentType: "a\r\nSet-Cookie: b=c", Payload: []byte("x")}, nil)),
		fails("content type of 60 KB", "invalid_output", raw(cat(u32(0, 60_000), make([]byte, 60_000), u32(0)))),
		fails("frame cut in its status", "invalid_output", raw(whole[:3])),
		fails("frame cut in its content type", "invalid_output", raw(whole[:10])),
		fails("frame cut in its payload", "invalid_output", raw(whole[:len(whole)-1])),
		fails("frame with a byte left over", "invalid_output", raw(cat(whole, []byte{0}))),
		fails("frame with a length of 4 GiB", "invalid_output", raw(u32(0, 0, 1<<32-1))),
		fails("frame with a content type of 4 GiB", "invalid_output", raw(u32(0, 1<<32-1, 0))),
		fails("unknown status", "invalid_output", raw(u32(5, 0, 0))),
		fails("status of 2^32-1", "invalid_output", raw(u32(1<<32-1, 0, 0))),
		fails("selects a sibling that is not there", "invalid_output", answers(frame.Response{Status: frame.StatusSelect, Index: 1 << 30}, nil)),
		fails("value of 20 MiB", "oversize", large),
		fails("value of 60 MiB", "oversize", huge),
	}
}

// States returns modules that test determinism. Their 8-byte results depend on retained state,
// addresses, clocks or random numbers.
func States() []Attack {
	// The response frame is prefilled, except for the payload.
	const payload = answerAt + 12
	store := func(value []byte) []byte { return cat(wasm.I32(payload), value, ops(0x37, 3, 0)) }
	number := func(code ...[]byte) moduleSpec {
		return answers(frame.Response{Payload: make([]byte, 8)}, cat(code...))
	}
	long := ops(0xad) // i64.extend_i32_u
	load := func(at int64) []byte { return cat(wasm.I32(at), ops(0x28, 2, 0)) }
	inMemory := number(wasm.I32(512), load(512), wasm.I32(1), ops(0x6a, 0x36, 2, 0), store(cat(load(512), long)))
	inGlobal := number(ops(0x23, 0), wasm.I64(1), ops(0x7c, 0x24, 0), store(ops(0x23, 0)))
	inGlobal.Globals = [][]byte{cat(ops(0x7e, 1), wasm.I64(0), ops(wasm.OpEnd))}
	// Each call grows the table by one entry and returns its size, which thus counts the calls.
	inTable := number(ops(0xd0, funcRef), wasm.I32(1), ops(0xfc, 15, 0, wasm.OpDrop), store(cat(ops(0xfc, 16, 0), long))).withTable(1)
	inSize := number(wasm.I32(1), ops(0x40, 0, wasm.OpDrop), store(cat(ops(0x3f, 0), long)))
	// The first call sets a table entry. The result is whether the entry was null.
	inEntry := number(store(cat(wasm.I32(0), ops(0x25, 0, 0xd1), long)), wasm.I32(0), ops(0xd2, resolve), ops(0x26, 0)).withTable(1)
	// The segment is dropped at the first call, and cannot be read at the second.
	inSegment := number(wasm.I32(payload), wasm.I32(0), wasm.I32(8), ops(0xfc, 8, 1, 0), ops(0xfc, 9, 1))
	inSegment.Data = append(inSegment.Data, cat(ops(1), wasm.String("12345678")))
	inSegment.HasDataCount = true
	address := number(store(cat(wasm.Get(0), long)))
	address.Globals = [][]byte{cat(ops(0x7f, 1), wasm.I32(heapAt), ops(wasm.OpEnd))}
	address.Funcs[alloc].Code = cat(ops(0x23, 0), wasm.I32(64), ops(0x6a, 0x24, 0), ops(0x23, 0))
	asks := func(f wasm.Import, args []byte) moduleSpec {
		return number(args, wasm.Call(0), ops(wasm.OpDrop)).importing(f)
	}
	clock, random := wasi("clock_time_get", "iIi"), wasi("random_get", "ii")
	stack := number(store(cat(ops(0x23, 0))))
	stack.Globals = [][]byte{cat(ops(0x7e, 1), wasm.I64(0), ops(wasm.OpEnd))}
	stack.Funcs[alloc].Code = cat(ops(0x23, 0), wasm.I64(1), ops(0x7c, 0x24, 0), wasm.I32(heapAt))
	nan := number(store(cat(ops(0x44, 0, 0, 0, 0, 0, 0, 0, 0, 0x44, 0, 0, 0, 0, 0, 0, 0, 0, 0xa3, 0xbd)))) // 0/0
	return []Attack{
		merges("counter in memory", inMemory),
		merges("counter in a global", inGlobal),
		merges("counter in a table", inTable),
		merges("counter in the size of the memory", inSize),
		merges("mark in an entry of a table", inEntry),
		merges("mark in a segment", inSegment),
		merges("counter in dynamo_alloc", stack),
		merges("answers by address", address),
		merges("answers by the wall clock", asks(clock, cat(wasm.I32(0), wasm.I64(0), wasm.I32(payload)))),
		merges("answers by the monotonic clock", asks(clock, cat(wasm.I32(1), wasm.I64(0), wasm.I32(payload)))),
		merges("answers by random numbers", asks(random, cat(wasm.I32(payload), wasm.I32(8)))),
		merges("answers by the bits of a NaN", nan),
	}
}

// Traps returns modules that trap.
func Traps() []Attack {
	trap := func(name string, code []byte) Attack { return fails(name, "trap", runs(code)) }
	drop := ops(wasm.OpDrop)
	start := runs(nil, wasm.Func{Code: ops(0)})
	start.Start = extra
	data := runs(nil)
	data.Data = append(data.Data, wasm.ActiveData(64<<10, []byte("x")))
	elements := runs(nil).withTable(1, alloc, resolve)
	initial := runs(cat(wasm.I32(0), wasm.I32(0), wasm.I32(1000), ops(0xfc, 8, 0, 0)))
	initial.HasDataCount = true
	return []Attack{
		trap("unreachable", ops(0)),
		trap("division by zero", cat(wasm.I32(1), wasm.I32(0), ops(0x6d), drop)),
		trap("division that overflows", cat(wasm.I32(-1<<31), wasm.I32(-1), ops(0x6d), drop)),
		trap("conversion of a NaN", ops(0x43, 0, 0, 0xc0, 0x7f, 0xa8, wasm.OpDrop)),
		trap("load beyond the end", cat(wasm.I32(-1), ops(0x28, 2, 0), drop)),
		trap("load with an offset of 4 GiB", cat(wasm.I32(-1), ops(0x28, 2), wasm.Uint(1<<32-1), drop)),
		trap("store beyond the end", cat(wasm.I32(64<<10-3), wasm.I32(1), ops(0x36, 2, 0))),
		fails("memory.init beyond the segment", "trap", initial),
		fails("call_indirect of another type", "trap", runs(indirect(0, extra), wasm.Func{}).withTable(1, resolve)),
		fails("call_indirect of a null", "trap", runs(indirect(0, extra), wasm.Func{}).withTable(1)),
		fails("call_indirect beyond the table", "trap", runs(indirect(7, extra), wasm.Func{}).withTable(1, extra)),
		fails("table.get beyond the end", "trap", runs(cat(wasm.I32(9), ops(0x25, 0), drop)).withTable(1)),
		fails("start function that traps", "trap", start),
		fails("_initialize that traps", "trap", runs(nil).exporting("_initialize", wasm.Func{Code: ops(0)})),
		fails("data beyond the memory", "trap", data),
		merges("elements beyond the table", elements), // the engine leaves them out
	}
}
