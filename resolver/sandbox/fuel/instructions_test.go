package fuel_test

import (
	"strconv"
	"strings"

	"dynamo/internal/wasm"
)

// instruction describes a numeric, vector or memory instruction for moduleGen.
type instruction struct {
	opcode []byte
	// params has the letters of package wasm, and these for operands that must not trap: a for an address,
	// d and D for a divisor, r and R for the divisor of a remainder, t and T for a float that fits an integer.
	params string
	result string
	// nan is the shape of a result whose NaN bits WebAssembly leaves open: f32, f64, f32x4 or f64x2.
	nan string
	// lanes is the number of values of the lane immediate, or 0 if there is none.
	lanes int
}

// instructionSet lists the numeric, vector, load and store instructions of WebAssembly 2.0, other than constants.
func instructionSet() []instruction {
	var all []instruction
	// An entry is an opcode or a range, the signature, and optionally the NaN shape or the number of lanes.
	for _, group := range []struct {
		prefix  []byte
		entries string
	}{
		{nil, `28 a>i, 29 a>I, 2a a>f, 2b a>F, 2c-2f a>i, 30-35 a>I, 36 ai>, 37 aI>, 38 af>, 39 aF>, 3a-3b ai>, 3c-3e aI>,
			45 i>i, 46-4f ii>i, 50 I>i, 51-5a II>i, 5b-60 ff>i, 61-66 FF>i,
			67-69 i>i, 6a-6c ii>i, 6d-6e id>i, 6f-70 ir>i, 71-78 ii>i, 79-7b I>I, 7c-7e II>I, 7f-80 ID>I, 81-82 IR>I, 83-8a II>I,
			8b-8c f>f, 8d-91 f>f f32, 92-97 ff>f f32, 98 ff>f, 99-9a F>F, 9b-9f F>F f64, a0-a5 FF>F f64, a6 FF>F,
			a7 I>i, a8-a9 t>i, aa-ab T>i, ac-ad i>I, ae-af t>I, b0-b1 T>I, b2-b3 i>f, b4-b5 I>f, b6 F>f f32,
			b7-b8 i>F, b9-ba I>F, bb f>F f64, bc f>i, bd F>I, be i>f, bf I>F, c0-c1 i>i, c2-c4 I>I`},
		{ops(wasm.OpPrefixFC), `00-01 f>i, 02-03 F>i, 04-05 f>I, 06-07 F>I`},
		{ops(wasm.OpPrefixFD), `00-0a a>v, 0b av>, 0d-0e vv>v, 0f-11 i>v, 12 I>v, 13 f>v, 14 F>v,
			15-16 v>i 16, 17 vi>v 16, 18-19 v>i 8, 1a vi>v 8, 1b v>i 4, 1c vi>v 4, 1d v>I 2, 1e vI>v 2,
			1f v>f 4, 20 vf>v 4, 21 v>F 2, 22 vF>v 2, 23-4c vv>v, 4d v>v, 4e-51 vv>v, 52 vvv>v, 53 v>i,
			54 av>v 16, 55 av>v 8, 56 av>v 4, 57 av>v 2, 58 av> 16, 59 av> 8, 5a av> 4, 5b av> 2, 5c-5d a>v,
			5e v>v f32x4, 5f v>v f64x2, 60-62 v>v, 63-64 v>i, 65-66 vv>v, 67-6a v>v f32x4, 6b-6d vi>v, 6e-73 vv>v,
			74-75 v>v f64x2, 76-79 vv>v, 7a v>v f64x2, 7b vv>v, 7c-81 v>v, 82 vv>v, 83-84 v>i, 85-86 vv>v, 87-8a v>v,
			8b-8d vi>v, 8e-93 vv>v, 94 v>v f64x2, 95-99 vv>v, 9b-9f vv>v, a0-a1 v>v, a3-a4 v>i, a7-aa v>v, ab-ad vi>v,
			ae vv>v, b1 vv>v, b5-ba vv>v, bc-bf vv>v, c0-c1 v>v, c3-c4 v>i, c7-ca v>v, cb-cd vi>v, ce vv>v, d1 vv>v,
			d5-df vv>v, e0-e1 v>v, e3 v>v f32x4, e4-e9 vv>v f32x4, ea-eb vv>v, ec-ed v>v, ef v>v f64x2,
			f0-f5 vv>v f64x2, f6-f7 vv>v, f8-ff v>v`},
	} {
		for entry := range strings.SplitSeq(group.entries, ",") {
			fields := append(strings.Fields(entry), "")
			first, _ := strconv.ParseUint(fields[0][:2], 16, 8)
			last, _ := strconv.ParseUint(fields[0][len(fields[0])-2:], 16, 8)
			var in instruction
			in.params, in.result, _ = strings.Cut(fields[1], ">")
			if in.lanes, _ = strconv.Atoi(fields[2]); in.lanes == 0 {
				in.nan = fields[2]
			}
			for op := first; op <= last; op++ {
				in.opcode = ops(byte(op))
				if group.prefix != nil {
					in.opcode = seq(group.prefix, wasm.Uint(op))
				}
				all = append(all, in)
			}
		}
	}
	return all
}
