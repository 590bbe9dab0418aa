package hostile

import (
	"bytes"
	"strings"

	"dynamo/internal/wasm"
)

// defaultMaxPages is the default memory limit in pages.
const defaultMaxPages = 1024

const mib = 1 << 20

// Times returns modules that run for a long time.
func Times() []Attack {
	tree := func(next func(i int) []byte) []wasm.Func {
		var chain []wasm.Func
		for i := range 40 {
			chain = append(chain, wasm.Func{Code: cat(next(extra+i+1), next(extra+i+1))})
		}
		return append(chain, wasm.Func{})
	}
	var all []int
	for i := range 41 {
		all = append(all, extra+i)
	}
	later := func(entry int) []byte { return indirect(int64(entry-extra), extra) }
	dispatch := cat(ops(wasm.OpLoop, wasm.NoResult, 0x02, wasm.NoResult), wasm.I32(7), ops(0x0e, 1, 0, 1, wasm.OpEnd, wasm.OpBr, 0, wasm.OpEnd))
	short := wasm.Func{Code: bytes.Repeat(cat(wasm.I32(1), ops(wasm.OpDrop)), 8)}
	start := runs(nil, wasm.Func{Code: wasm.Forever()})
	start.Start = extra
	init := runs(nil).exporting("_initialize", wasm.Func{Code: wasm.Forever()})
	configured := runs(nil).exporting("dynamo_configure_v1", wasm.Func{Params: "ii", Results: "i", Code: cat(wasm.Forever(), wasm.I32(0))})
	allocs := runs(nil)
	allocs.Funcs[alloc].Code = cat(wasm.Forever(), wasm.I32(heapAt))
	slowBoot := runs(nil).exporting("_initialize", wasm.Func{Locals: []byte{1, 1, 0x7f}, Code: countdown(1_000_000)})
	out := []Attack{
		exhausts("endless loop", runs(wasm.Forever())),
		exhausts("endless loop of br_table", runs(dispatch)),
		exhausts("endless loop of calls", runs(wasm.Forever(wasm.Call(extra)), short)),
		exhausts("endless loop of long straight code", runs(wasm.Forever(bytes.Repeat(cat(wasm.I32(1), ops(wasm.OpDrop)), 50_000)))),
		exhausts("endless loop of divisions", runs(wasm.Forever(bytes.Repeat(cat(wasm.I64(-1), wasm.I64(3), ops(0x7f, wasm.OpDrop)), 1000)))),
		exhausts("exponential tree of calls", runs(wasm.Call(extra), tree(wasm.Call)...)),
		exhausts("exponential tree of call_indirect", runs(later(extra), tree(later)...).withTable(41, all...)),
		exhausts("start function that loops", start),
		exhausts("_initialize that loops", init),
		exhausts("dynamo_alloc that loops", allocs),
		merges("_initialize that takes long", slowBoot),
	}
	refusedBoot := exhausts("dynamo_configure_v1 that loops", configured)
	refusedBoot.Refused, refusedBoot.Config = refusedBoot.Fails, []byte("{}")
	return append(append(out, refusedBoot), bulks()...)
}

// countdown returns a loop of five instructions that runs n times, counting in local 0.
func countdown(n int64) []byte {
	return cat(wasm.I32(n), ops(0x21, 0), wasm.Loop(wasm.Get(0), wasm.I32(1), ops(0x6b, 0x22, 0, wasm.OpBrIf, 0)))
}

// bulks returns modules that spend their time in bulk instructions such as memory.fill.
func bulks() []Attack {
	const n = 64 * mib
	fill := cat(wasm.I32(0), wasm.I32(7), wasm.I32(n), ops(0xfc, 11, 0))
	copies := func(to, from, size int64) []byte {
		return cat(wasm.I32(to), wasm.I32(from), wasm.I32(size), ops(0xfc, 10, 0, 0))
	}
	big := func(code ...[]byte) moduleSpec { return runs(cat(code...)).withPages(defaultMaxPages) }
	tables := func(code ...[]byte) moduleSpec { return runs(wasm.Forever(cat(code...))).withTable(65536) }
	segment := big(wasm.Forever(wasm.I32(heapAt), wasm.I32(0), wasm.I32(4*mib), ops(0xfc, 8, 1, 0)))
	segment.Data = append(segment.Data, cat(ops(1), wasm.String(string(make([]byte, 4*mib)))))
	segment.HasDataCount = true
	elements := tables(wasm.I32(0), wasm.I32(0), wasm.I32(10_000), ops(0xfc, 12, 0, 0))
	elements.Elements = [][]byte{cat(ops(1, 0), wasm.Uint(10_000), make([]byte, 10_000))}
	return []Attack{
		exhausts("memory.fill of 64 MiB in a loop", big(wasm.Forever(fill))),
		exhausts("memory.fill of 64 MiB in a line", big(bytes.Repeat(fill, 1000))),
		exhausts("memory.fill of 1 MiB in a loop", big(wasm.Forever(wasm.I32(0), wasm.I32(7), wasm.I32(mib), ops(0xfc, 11, 0)))),
		exhausts("memory.fill of 1 byte in a loop", big(wasm.Forever(wasm.I32(0), wasm.I32(7), wasm.I32(1), ops(0xfc, 11, 0)))),
		exhausts("memory.copy of 32 MiB in a loop", big(wasm.Forever(copies(0, n/2, n/2)))),
		exhausts("memory.copy that overlaps forward", big(wasm.Forever(copies(1, 0, n-1)))),
		exhausts("memory.copy that overlaps backward", big(wasm.Forever(copies(0, 1, n-1)))),
		exhausts("memory.copy upon itself", big(wasm.Forever(copies(0, 0, n)))),
		exhausts("memory.init of 4 MiB in a loop", segment),
		fails("memory.fill of 4 GiB", "trap", big(wasm.I32(0), wasm.I32(7), wasm.I32(-1), ops(0xfc, 11, 0))),
		fails("memory.fill beyond the end", "trap", big(wasm.I32(n-1), wasm.I32(7), wasm.I32(2), ops(0xfc, 11, 0))),
		fails("memory.copy of 4 GiB", "trap", big(copies(0, 0, -1))),
		fails("memory.copy from beyond the end", "trap", big(copies(0, n/2, n/2+1))),
		exhausts("table.fill in a loop", tables(wasm.I32(0), ops(0xd0, funcRef), wasm.I32(65536), ops(0xfc, 17, 0))),
		exhausts("table.copy in a loop", tables(wasm.I32(0), wasm.I32(1), wasm.I32(65535), ops(0xfc, 14, 0, 0))),
		exhausts("table.init in a loop", elements),
		exhausts("table.grow in a loop", runs(wasm.Forever(ops(0xd0, funcRef), wasm.I32(1000), ops(0xfc, 15, 0, wasm.OpDrop))).withTable(1)),
	}
}

// Stacks returns modules that recurse deeply.
func Stacks() []Attack {
	self := wasm.Func{Code: wasm.Call(extra)}
	table := wasm.Func{Code: indirect(0, extra)}
	deep := func(name string, p moduleSpec) Attack { return fails(name, "stack", p) }
	// The values are live across the call, so they occupy space in each frame.
	wide := func(values int, locals []byte, with func(i int) []byte, sum byte) wasm.Func {
		var code []byte
		for i := range values {
			code = append(code, cat(wasm.Get(0), with(i))...)
		}
		code = cat(code, wasm.Get(0), wasm.Call(extra), bytes.Repeat(ops(sum), values))
		return wasm.Func{Params: "I", Results: "I", Locals: locals, Code: code}
	}
	many := wide(3000, nil, func(i int) []byte { return cat(wasm.I64(int64(i)), ops(0x7c)) }, 0x85)
	// Like wide, but with 16-byte vectors. After the call they are combined into one i64 result.
	var vectors []byte
	for i := range 3000 {
		vectors = append(vectors, cat(wasm.Get(0), wasm.I64(int64(i)), ops(0x7c, 0xfd, 0x12))...)
	}
	vectors = cat(vectors, wasm.Get(0), wasm.Call(extra), ops(0xfd, 0x12), bytes.Repeat(ops(0xfd, 0x51), 3000), ops(0xfd, 0x1d, 0))
	results := runs(wasm.Call(extra), resultsFrame()...)
	results.Globals = [][]byte{cat(ops(0x7e, 1), wasm.I64(0), ops(wasm.OpEnd))}
	into := cat(wasm.I64(1), wasm.Call(extra), ops(wasm.OpDrop))
	recursive := runs(nil)
	recursive.Funcs[alloc].Code = cat(wasm.I32(0), wasm.Call(alloc))
	start := runs(nil, self)
	start.Start = extra
	// This frame is just below the size, about 500 values, at which it would count as two levels of
	// call depth.
	dense := wide(480, nil, func(i int) []byte { return cat(wasm.I64(int64(i)), ops(0x7c)) }, 0x85)
	return []Attack{
		deep("endless recursion", runs(wasm.Call(extra), self)),
		deep("mutual recursion", runs(wasm.Call(extra), wasm.Func{Code: wasm.Call(extra + 1)}, self)),
		deep("recursion through call_indirect", runs(wasm.Call(extra), table).withTable(1, extra)),
		deep("mutual recursion through call_indirect", runs(wasm.Call(extra), wasm.Func{Code: indirect(1, extra+1)}, wasm.Func{Code: indirect(0, extra)}).withTable(2, extra, extra+1)),
		deep("recursion of wide frames", runs(into, many)),
		deep("recursion of frames that just count once", runs(into, dense)),
		deep("recursion of frames of vectors", runs(into, wasm.Func{Params: "I", Results: "I", Code: vectors})),
		deep("recursion of frames of results", results),
		deep("recursion of frames of loops", runs(wasm.Call(extra), loopsFrame(60, 300))),
		deep("recursion in dynamo_alloc", recursive),
		fails("recursion in the start function", "trap", start), // the depth cannot be read without an instance
		deep("recursion in _initialize", runs(nil).exporting("_initialize", wasm.Func{Code: wasm.Call(extra)})),
		exhausts("recursion to the limit again and again", repeatedRecursion()),
	}
}

// resultsFrame returns a recursive function with few instructions but a large frame, and its two
// helpers. The first helper returns 64 vectors per call, and the second consumes them.
func resultsFrame() []wasm.Func {
	const calls = 200
	many := strings.Repeat("v", 64)
	vector := cat(ops(0x23, 0), ops(0xfd, 0x12)) // read from a global to prevent constant folding
	return []wasm.Func{
		{Code: cat(bytes.Repeat(wasm.Call(extra+1), calls), wasm.Call(extra), bytes.Repeat(wasm.Call(extra+2), calls))},
		{Results: many, Code: bytes.Repeat(vector, 64)},
		{Params: many, Code: cat(wasm.Get(0), ops(0xfd, 0x1d, 0, 0x24, 0))},
	}
}

// loopsFrame returns nested loops with one call each. The innermost assigns all locals, so every
// loop needs its own copy of each.
func loopsFrame(loops, locals int) wasm.Func {
	var code []byte
	for i := range locals {
		code = append(code, cat(wasm.I32(int64(i)), ops(0x28, 2, 0, 0x21), wasm.Uint(uint64(i)))...)
	}
	for range loops {
		code = append(code, cat(ops(wasm.OpLoop, wasm.NoResult), wasm.Call(extra))...)
	}
	for i := range locals {
		code = append(code, cat(wasm.Get((i+1)%locals), wasm.Get(i), ops(0x6a, 0x21), wasm.Uint(uint64(i)))...)
	}
	for i := range loops {
		code = append(code, cat(wasm.Get(i), ops(wasm.OpBrIf, 0, wasm.OpEnd))...)
	}
	for i := range locals {
		code = append(code, cat(wasm.I32(int64(4*i)), wasm.Get(i), ops(0x36, 2, 0))...)
	}
	return wasm.Func{Locals: cat(ops(1), wasm.Uint(uint64(locals)), ops(0x7f)), Code: code}
}

// repeatedRecursion recurses 900 calls deep in an endless loop.
func repeatedRecursion() moduleSpec {
	down := wasm.Func{Params: "i", Code: cat(wasm.Get(0), ops(wasm.OpIf, wasm.NoResult), wasm.Get(0), wasm.I32(1), ops(0x6b), wasm.Call(extra), ops(wasm.OpEnd))}
	return runs(wasm.Forever(wasm.I32(900), wasm.Call(extra)), down)
}

// Memories returns modules that test the memory limit.
func Memories() []Attack {
	grow := func(pages int64) []byte { return cat(wasm.I32(pages), ops(0x40, 0)) }
	// This loop grows the memory until memory.grow fails, and writes to each page.
	touching := wasm.Loop(ops(0x3f, 0), wasm.I32(1), ops(0x6b), wasm.I32(16), ops(0x74), wasm.I32(1), ops(0x36, 2, 0), grow(1), wasm.I32(-1), ops(0x47, wasm.OpBrIf, 0))
	dirty := cat(wasm.I32(heapAt), wasm.I32(1), wasm.I32(64*mib-heapAt), ops(0xfc, 11, 0))
	third := cat(wasm.I32(heapAt), wasm.I32(1), wasm.I32(20*mib), ops(0xfc, 11, 0))
	allocGrows := runs(nil)
	allocGrows.Funcs[alloc].Code = cat(grow(1), wasm.I32(16), ops(0x74)) // the new page
	allocAll := runs(nil)
	allocAll.Funcs[alloc].Code = cat(grow(defaultMaxPages-1), ops(wasm.OpDrop), wasm.I32(heapAt))
	tables := runs(nil)
	for i := range 16 {
		tables.Tables = append(tables.Tables, cat(ops(funcRef, 0), wasm.Uint(1)))
		tables.Funcs[resolve].Code = cat(ops(0xd0, funcRef), wasm.I32(65535), ops(0xfc, 15, byte(i), wasm.OpDrop), tables.Funcs[resolve].Code)
	}
	return []Attack{
		merges("memory.grow at once", runs(cat(grow(defaultMaxPages-1), ops(wasm.OpDrop), dirty))),
		merges("memory.grow bit by bit", runs(touching)),
		merges("memory.grow beyond the limit", runs(cat(grow(defaultMaxPages), ops(wasm.OpDrop), grow(-1), ops(wasm.OpDrop)))),
		exhausts("memory.grow in a loop", runs(wasm.Forever(grow(1), ops(wasm.OpDrop)))),
		exhausts("memory.grow by nothing in a loop", runs(wasm.Forever(grow(0), ops(wasm.OpDrop)))),
		exhausts("memory.grow by 4 GiB in a loop", runs(wasm.Forever(grow(65536), ops(wasm.OpDrop)))),
		merges("dynamo_alloc that grows the memory", allocGrows),
		merges("dynamo_alloc that grows the memory to the limit", allocAll),
		merges("all of the memory from the beginning", runs(dirty).withPages(defaultMaxPages)),
		merges("all tables grown to the limit", tables),
		merges("_initialize that fills the memory", runs(nil).withPages(defaultMaxPages).exporting("_initialize", wasm.Func{Code: dirty})),
		merges("_initialize that fills a third of the memory", runs(nil).withPages(defaultMaxPages).exporting("_initialize", wasm.Func{Code: third})),
		refused("4 GiB of memory", "memory", runs(nil).withPages(65536)),
		refused("a page too much", "memory", runs(nil).withPages(defaultMaxPages+1)),
	}
}
