package fuel

import "math"

// Names shared by the rewritten module and its host.
const (
	// ImportModule and ImportYield name a host function without parameters or results. The module
	// calls it when GlobalFuel is negative, and between chunks of a bulk operation.
	ImportModule = "dynamo_host"
	ImportYield  = "yield"
	// ReservedPrefix is the prefix of all added exports. Modules must not use it.
	ReservedPrefix = "dynamo."
	// GlobalFuel is a mutable i64 with the fuel left in the current slice. It starts at 0 and must
	// be reset before a run with a new Meter.
	GlobalFuel = ReservedPrefix + "fuel"
	// GlobalDepth is a mutable i32 with the remaining call depth. It starts at Options.Depth and
	// must be reset after a trap.
	GlobalDepth = ReservedPrefix + "depth"
	// globalPrefix, followed by the index, is the export name of a module's own mutable global.
	globalPrefix = ReservedPrefix + "global."
)

// Version identifies the prices and the limits of a run. Nodes with different versions may count different
// fuel for the same run. Changes to inserted code that affect neither do not need a new version.
const Version = 2

// Options of Rewrite. The zero value of a field means its default.
type Options struct {
	// ModuleBytes is the largest module; default 16 MiB.
	ModuleBytes int
	// MemoryPages is the maximum memory in 64 KiB pages; default 1024. A module with a larger
	// initial memory is rejected, and memory.grow fails beyond it.
	MemoryPages uint32
	// Depth is the maximum call depth; default 1000, at most 4000. Large frames count as several
	// levels, which limits the stack to 40 MB.
	Depth int
}

func (o Options) withDefaults() Options {
	if o.ModuleBytes <= 0 || o.ModuleBytes > math.MaxInt32 {
		o.ModuleBytes = 16 << 20
	}
	if o.MemoryPages == 0 {
		o.MemoryPages = 1024
	}
	if o.Depth <= 0 {
		o.Depth = 1000
	}
	o.MemoryPages = min(o.MemoryPages, 65535) // keeps chunk addresses from wrapping; see split.go
	o.Depth = min(o.Depth, maxDepth)
	return o
}

// Limits on a module's declarations. Decoders and compilers trust these counts, so a few bytes
// could demand gigabytes of memory or minutes of compilation. Large real guests (Go with
// encoding/json, unoptimized Rust) stay well below the limits.
const (
	maxTypes         = 10_000
	maxParams        = 64 // of parameters, and of results, of a function type
	maxImports       = 256
	maxFunctions     = 100_000
	maxTables        = 16
	maxTableEntries  = 1 << 20 // in all tables together, also after table.grow
	maxGlobals       = 10_000
	maxExports       = 1_000
	maxNameBytes     = 256
	maxCustom        = 1_000
	maxDataSegments  = 1 << 18 // Go writes one for each run of bytes between zeros
	maxElemSegments  = 10_000
	maxElements      = 1 << 20
	maxLocals        = 10_000 // of a function
	maxLocalsTotal   = 1 << 20
	maxBodyBytes     = 4 << 20
	maxCodeBytes     = 12 << 20 // of all functions, about 1 µs each in the compiler; two thirds of a Go guest are code
	maxRewritten     = 16 << 20 // bytes of all functions after the rewriting
	maxNesting       = 4_000    // of blocks in a function
	maxBranchTargets = 100_000  // in all br_table of a function
	maxNodes         = 500_000  // instructions of a function that the rewriter looks at
	maxWeight        = 100_000  // of the blocks in a function
	maxFunctionNs    = 2e9      // estimated worst time to compile a function
	maxModuleNs      = 60e9     // the same for all functions; a Go guest has 1e9 for each MB
	maxDepth         = 4_000
)

// Prices, in units of fuel. A unit is about one simple instruction, which
// takes from a third of a nanosecond to one.
const (
	priceCall     = 4
	priceIndirect = 8
	priceHost     = 100 // call of an imported function
	priceDivide   = 8
	priceBulk     = 40   // base price of a bulk instruction
	priceGrow     = 1000 // base price of memory.grow
	bytesShift    = 4    // bulk memory: 1 unit per 16 bytes
	pageShift     = 12   // memory.grow: 4096 units per page
	entryShift    = 1    // bulk table: 2 units per entry
)

// Thresholds for placing fuel charges and for estimating stack use.
const (
	// splitUnits is the price difference above which the longer path of a branch gets its own
	// charge.
	splitUnits = 32
	// smallUnits is the maximum price of a "small" function. Such a function contains no fuel charges;
	// its callers pay for it instead.
	smallUnits = 24
	// spillInterval is the number of instructions for which a value can be live without being
	// spilled; see countSpills.
	spillInterval = 8
	// stackBytes bounds the total size of all frames. A frame counts as one level of call depth, plus
	// one for every stackBytes/Options.Depth bytes.
	stackBytes = 40 << 20
)
