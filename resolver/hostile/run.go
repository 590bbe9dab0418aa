package hostile

import (
	"bytes"
	"strings"
)

// defaultMaxPages is the default memory limit in pages.
const defaultMaxPages = 1024

const mib = 1 << 20

// Times returns modules that run for a long time.
func Times() []Attack {
	tree := func(next func(i int) []byte) []function {
		var chain []function
		for i := range 40 {
			chain = append(chain, function{code: cat(next(extra+i+1), next(extra+i+1))})
		}
		return append(chain, function{})
	}
	var all []int
	for i := range 41 {
		all = append(all, extra+i)
	}
	later := func(entry int) []byte { return indirect(int64(entry-extra), extra) }
	dispatch := cat(ops(opLoop, blockNone, 0x02, blockNone), i32(7), ops(0x0e, 1, 0, 1, opEnd, opBr, 0, opEnd))
	short := function{code: bytes.Repeat(cat(i32(1), ops(opDrop)), 8)}
	start := runs(nil, function{code: forever()})
	start.start = extra
	init := runs(nil).exporting("_initialize", function{code: forever()})
	configured := runs(nil).exporting("dynamo_configure_v1", function{params: "ii", results: "i", code: cat(forever(), i32(0))})
	allocs := runs(nil)
	allocs.bodies[alloc].code = cat(forever(), i32(heapAt))
	slowBoot := runs(nil).exporting("_initialize", function{locals: []byte{1, 1, 0x7f}, code: countdown(1_000_000)})
	out := []Attack{
		exhausts("endless loop", runs(forever())),
		exhausts("endless loop of br_table", runs(dispatch)),
		exhausts("endless loop of calls", runs(forever(call(extra)), short)),
		exhausts("endless loop of long straight code", runs(forever(bytes.Repeat(cat(i32(1), ops(opDrop)), 50_000)))),
		exhausts("endless loop of divisions", runs(forever(bytes.Repeat(cat(i64(-1), i64(3), ops(0x7f, opDrop)), 1000)))),
		exhausts("exponential tree of calls", runs(call(extra), tree(call)...)),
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
	return cat(i32(n), ops(0x21, 0), loop(get(0), i32(1), ops(0x6b, 0x22, 0, opBrIf, 0)))
}

// bulks returns modules that spend their time in bulk instructions such as memory.fill.
func bulks() []Attack {
	const n = 64 * mib
	fill := cat(i32(0), i32(7), i32(n), ops(0xfc, 11, 0))
	copies := func(to, from, size int64) []byte { return cat(i32(to), i32(from), i32(size), ops(0xfc, 10, 0, 0)) }
	big := func(code ...[]byte) moduleSpec { return runs(cat(code...)).withPages(defaultMaxPages) }
	tables := func(code ...[]byte) moduleSpec { return runs(forever(cat(code...))).withTable(65536) }
	segment := big(forever(i32(heapAt), i32(0), i32(4*mib), ops(0xfc, 8, 1, 0)))
	segment.data = append(segment.data, cat(ops(1), text(string(make([]byte, 4*mib)))))
	segment.passive = true
	elements := tables(i32(0), i32(0), i32(10_000), ops(0xfc, 12, 0, 0))
	elements.elements = [][]byte{cat(ops(1, 0), unsigned(10_000), make([]byte, 10_000))}
	return []Attack{
		exhausts("memory.fill of 64 MiB in a loop", big(forever(fill))),
		exhausts("memory.fill of 64 MiB in a line", big(bytes.Repeat(fill, 1000))),
		exhausts("memory.fill of 1 MiB in a loop", big(forever(i32(0), i32(7), i32(mib), ops(0xfc, 11, 0)))),
		exhausts("memory.fill of 1 byte in a loop", big(forever(i32(0), i32(7), i32(1), ops(0xfc, 11, 0)))),
		exhausts("memory.copy of 32 MiB in a loop", big(forever(copies(0, n/2, n/2)))),
		exhausts("memory.copy that overlaps forward", big(forever(copies(1, 0, n-1)))),
		exhausts("memory.copy that overlaps backward", big(forever(copies(0, 1, n-1)))),
		exhausts("memory.copy upon itself", big(forever(copies(0, 0, n)))),
		exhausts("memory.init of 4 MiB in a loop", segment),
		fails("memory.fill of 4 GiB", "trap", big(i32(0), i32(7), i32(-1), ops(0xfc, 11, 0))),
		fails("memory.fill beyond the end", "trap", big(i32(n-1), i32(7), i32(2), ops(0xfc, 11, 0))),
		fails("memory.copy of 4 GiB", "trap", big(copies(0, 0, -1))),
		fails("memory.copy from beyond the end", "trap", big(copies(0, n/2, n/2+1))),
		exhausts("table.fill in a loop", tables(i32(0), ops(0xd0, funcRef), i32(65536), ops(0xfc, 17, 0))),
		exhausts("table.copy in a loop", tables(i32(0), i32(1), i32(65535), ops(0xfc, 14, 0, 0))),
		exhausts("table.init in a loop", elements),
		exhausts("table.grow in a loop", runs(forever(ops(0xd0, funcRef), i32(1000), ops(0xfc, 15, 0, opDrop))).withTable(1)),
	}
}

// Stacks returns modules that recurse deeply.
func Stacks() []Attack {
	self := function{code: call(extra)}
	table := function{code: indirect(0, extra)}
	deep := func(name string, p moduleSpec) Attack { return fails(name, "stack", p) }
	// The values are live across the call, so they occupy space in each frame.
	wide := func(values int, locals []byte, with func(i int) []byte, sum byte) function {
		var code []byte
		for i := range values {
			code = append(code, cat(get(0), with(i))...)
		}
		code = cat(code, get(0), call(extra), bytes.Repeat(ops(sum), values))
		return function{params: "I", results: "I", locals: locals, code: code}
	}
	many := wide(3000, nil, func(i int) []byte { return cat(i64(int64(i)), ops(0x7c)) }, 0x85)
	// Like wide, but with 16-byte vectors. After the call they are combined into one i64 result.
	var vectors []byte
	for i := range 3000 {
		vectors = append(vectors, cat(get(0), i64(int64(i)), ops(0x7c, 0xfd, 0x12))...)
	}
	vectors = cat(vectors, get(0), call(extra), ops(0xfd, 0x12), bytes.Repeat(ops(0xfd, 0x51), 3000), ops(0xfd, 0x1d, 0))
	results := runs(call(extra), resultsFrame()...)
	results.globals = [][]byte{cat(ops(0x7e, 1), i64(0), ops(opEnd))}
	into := cat(i64(1), call(extra), ops(opDrop))
	recursive := runs(nil)
	recursive.bodies[alloc].code = cat(i32(0), call(alloc))
	start := runs(nil, self)
	start.start = extra
	// This frame is just below the size, about 500 values, at which it would count as two levels of
	// call depth.
	dense := wide(480, nil, func(i int) []byte { return cat(i64(int64(i)), ops(0x7c)) }, 0x85)
	return []Attack{
		deep("endless recursion", runs(call(extra), self)),
		deep("mutual recursion", runs(call(extra), function{code: call(extra + 1)}, self)),
		deep("recursion through call_indirect", runs(call(extra), table).withTable(1, extra)),
		deep("mutual recursion through call_indirect", runs(call(extra), function{code: indirect(1, extra+1)}, function{code: indirect(0, extra)}).withTable(2, extra, extra+1)),
		deep("recursion of wide frames", runs(into, many)),
		deep("recursion of frames that just count once", runs(into, dense)),
		deep("recursion of frames of vectors", runs(into, function{params: "I", results: "I", code: vectors})),
		deep("recursion of frames of results", results),
		deep("recursion of frames of loops", runs(call(extra), loopsFrame(60, 300))),
		deep("recursion in dynamo_alloc", recursive),
		fails("recursion in the start function", "trap", start), // the depth cannot be read without an instance
		deep("recursion in _initialize", runs(nil).exporting("_initialize", function{code: call(extra)})),
		exhausts("recursion to the limit again and again", repeatedRecursion()),
	}
}

// resultsFrame returns a recursive function with few instructions but a large frame, and its two
// helpers. The first helper returns 64 vectors per call, and the second consumes them.
func resultsFrame() []function {
	const calls = 200
	many := strings.Repeat("v", 64)
	vector := cat(ops(0x23, 0), ops(0xfd, 0x12)) // read from a global to prevent constant folding
	return []function{
		{code: cat(bytes.Repeat(call(extra+1), calls), call(extra), bytes.Repeat(call(extra+2), calls))},
		{results: many, code: bytes.Repeat(vector, 64)},
		{params: many, code: cat(get(0), ops(0xfd, 0x1d, 0, 0x24, 0))},
	}
}

// loopsFrame returns nested loops with one call each. The innermost assigns all locals, so every
// loop needs its own copy of each.
func loopsFrame(loops, locals int) function {
	var code []byte
	for i := range locals {
		code = append(code, cat(i32(int64(i)), ops(0x28, 2, 0, 0x21), unsigned(uint64(i)))...)
	}
	for range loops {
		code = append(code, cat(ops(opLoop, blockNone), call(extra))...)
	}
	for i := range locals {
		code = append(code, cat(get((i+1)%locals), get(i), ops(0x6a, 0x21), unsigned(uint64(i)))...)
	}
	for i := range loops {
		code = append(code, cat(get(i), ops(opBrIf, 0, opEnd))...)
	}
	for i := range locals {
		code = append(code, cat(i32(int64(4*i)), get(i), ops(0x36, 2, 0))...)
	}
	return function{locals: cat(ops(1), unsigned(uint64(locals)), ops(0x7f)), code: code}
}

// repeatedRecursion recurses 900 calls deep in an endless loop.
func repeatedRecursion() moduleSpec {
	down := function{params: "i", code: cat(get(0), ops(opIf, blockNone), get(0), i32(1), ops(0x6b), call(extra), ops(opEnd))}
	return runs(forever(i32(900), call(extra)), down)
}

// Memories returns modules that test the memory limit.
func Memories() []Attack {
	grow := func(pages int64) []byte { return cat(i32(pages), ops(0x40, 0)) }
	// This loop grows the memory until memory.grow fails, and writes to each page.
	touching := loop(ops(0x3f, 0), i32(1), ops(0x6b), i32(16), ops(0x74), i32(1), ops(0x36, 2, 0), grow(1), i32(-1), ops(0x47, opBrIf, 0))
	dirty := cat(i32(heapAt), i32(1), i32(64*mib-heapAt), ops(0xfc, 11, 0))
	third := cat(i32(heapAt), i32(1), i32(20*mib), ops(0xfc, 11, 0))
	allocGrows := runs(nil)
	allocGrows.bodies[alloc].code = cat(grow(1), i32(16), ops(0x74)) // the new page
	allocAll := runs(nil)
	allocAll.bodies[alloc].code = cat(grow(defaultMaxPages-1), ops(opDrop), i32(heapAt))
	tables := runs(nil)
	for i := range 16 {
		tables.tables = append(tables.tables, cat(ops(funcRef, 0), unsigned(1)))
		tables.bodies[resolve].code = cat(ops(0xd0, funcRef), i32(65535), ops(0xfc, 15, byte(i), opDrop), tables.bodies[resolve].code)
	}
	return []Attack{
		merges("memory.grow at once", runs(cat(grow(defaultMaxPages-1), ops(opDrop), dirty))),
		merges("memory.grow bit by bit", runs(touching)),
		merges("memory.grow beyond the limit", runs(cat(grow(defaultMaxPages), ops(opDrop), grow(-1), ops(opDrop)))),
		exhausts("memory.grow in a loop", runs(forever(grow(1), ops(opDrop)))),
		exhausts("memory.grow by nothing in a loop", runs(forever(grow(0), ops(opDrop)))),
		exhausts("memory.grow by 4 GiB in a loop", runs(forever(grow(65536), ops(opDrop)))),
		merges("dynamo_alloc that grows the memory", allocGrows),
		merges("dynamo_alloc that grows the memory to the limit", allocAll),
		merges("all of the memory from the beginning", runs(dirty).withPages(defaultMaxPages)),
		merges("all tables grown to the limit", tables),
		merges("_initialize that fills the memory", runs(nil).withPages(defaultMaxPages).exporting("_initialize", function{code: dirty})),
		merges("_initialize that fills a third of the memory", runs(nil).withPages(defaultMaxPages).exporting("_initialize", function{code: third})),
		refused("4 GiB of memory", "memory", runs(nil).withPages(65536)),
		refused("a page too much", "memory", runs(nil).withPages(defaultMaxPages+1)),
	}
}
