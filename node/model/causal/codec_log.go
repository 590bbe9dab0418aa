package causal

// logEntryV1 is the version byte of an entry of the version log. The summary comes first, so that
// it can be read and sent without the value.
//
//	entry   := summary  object, with the version as its only sibling
//	summary := u8 version=1  u8 kind  u8 flags (1 deleted, 2 derived, then the WriteFlags)  16 bytes write id
//
// The two WriteFlags of storage format 8 are in the highest bits of the kind, and those of format 9 below them.
const logEntryV1 = 1

// SummaryBytes is the length of the summary at the front of a log entry.
const SummaryBytes = 3 + len(WriteID{})

const (
	summaryDerived = 1 << 1
	// summaryFlagsShift is the position of the WriteFlags.
	summaryFlagsShift = 2
)

// AppendLogEntry appends a version, which must have a history, as the version log stores it.
func AppendLogEntry(dst []byte, v Version) []byte {
	return appendLogObject(appendSummary(dst, v.Summary()), v)
}

func appendSummary(dst []byte, s Summary) []byte {
	flags := flag(s.Deleted, flagDeleted) | flag(s.Derived, summaryDerived) | byte(s.Flags)<<summaryFlagsShift
	dst = append(dst, logEntryV1, kindByte(s.Kind, s.Flags)|byte(s.Flags&flagsOfV8), flags)
	return append(dst, s.ID[:]...)
}

// appendLogObject appends an object that has v as its only sibling.
func appendLogObject(dst []byte, v Version) []byte {
	context := v.History.Seen.Context
	for _, r := range v.Label.Unseen(context) {
		context = context.With(Dot{r.Actor, r.To})
	}
	v.Live, v.Operations = v.Label, nil
	return AppendObject(dst, Object{Context: context, Versions: []Version{v}})
}

// DecodeSummary reads the summary at the front of the log entry of a dot.
func DecodeSummary(dot Dot, entry []byte) (Summary, error) {
	d := decoder{b: entry}
	s := d.summary()
	s.Dot = dot
	return s, d.err
}

func (d *decoder) summary() (s Summary) {
	if d.byte() != logEntryV1 {
		d.fail("unknown version of log entry")
	}
	kind, flags := d.byte(), d.byte()
	s.Kind, s.Flags = d.splitKindByte(kind &^ byte(flagsOfV8))
	s.Flags |= WriteFlags(flags>>summaryFlagsShift) | WriteFlags(kind)&flagsOfV8
	s.Deleted, s.Derived = flags&flagDeleted != 0, flags&summaryDerived != 0
	copy(s.ID[:], d.take(uint64(len(s.ID))))
	return s
}

// DecodeLogEntry is the inverse of AppendLogEntry. It is safe for arbitrary input. The returned
// version shares memory with entry.
func DecodeLogEntry(entry []byte) (Version, error) {
	d := decoder{b: entry}
	summary := d.summary()
	v := d.logObject()
	if d.err != nil {
		return Version{}, d.err
	}
	summary.Dot = v.Dot()
	if summary != v.Summary() {
		d.fail("summary of log entry does not match its version")
		return Version{}, d.err
	}
	return v, nil
}

// logObject reads the rest of the input as the result of appendLogObject.
func (d *decoder) logObject() Version {
	if d.err != nil {
		return Version{}
	}
	o, err := DecodeObject(d.b)
	if err != nil {
		d.b, d.err = nil, err
		return Version{}
	}
	if len(o.Versions) != 1 || len(o.Past) > 0 || o.Versions[0].History == nil {
		d.fail("log entry is not one version with a history")
		return Version{}
	}
	return o.Versions[0]
}

// AppendDots appends the encoding of s.
func AppendDots(dst []byte, s Dots) []byte { return appendLooseDots(dst, s) }

// DecodeDots reads a set of dots from the front of b and returns the rest.
func DecodeDots(b []byte) (Dots, []byte, error) {
	d := decoder{b: b}
	s := d.looseDots()
	return s, d.b, d.err
}
