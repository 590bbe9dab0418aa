package causal

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"dynamo/internal/delta"
)

// The version log stores a large value as a delta from a newer version of its key. Such an entry is
// packed, and needs storage format 5.
//
//	packed entry := summary  u8 255  dot source  uvarint size of the value  bytes delta  outline
//
// The delta's target is the value, followed by the stored base if there is one. The outline is the
// object of a whole entry (codec_log.go) with an empty value and an empty base.
//
// Invariants:
//   - The source descends from the version. Chains of deltas therefore have no cycle, even if their
//     entries come from several nodes, and trimming the oldest entries breaks none.
//   - When an entry is made, its source is in the stored object or is logged with it. A source that
//     leaves the object is logged in turn.
//   - A chain stays within one block of history sizes, which bounds its length; see chainLength.
//   - Summary and outline can be read without the chain. A broken chain hides values, but never a write.
//
// For example, one client writes v1 to v300, and the object keeps the last two. Arrows point to sources:
//
//	log:  v1 → v2 → … → v255 (whole)   v256 → … → v298 →   object: v299, v300
//
// Reading v298 applies one delta, and reading v1 applies 254.

const (
	// MaxChainLength is the number of versions after which the log has a whole value.
	MaxChainLength = 256
	// maxChainBytes shortens the chains of large values, because a read builds every value on its way.
	maxChainBytes = 128 << 20
	// maxSourceCandidates bounds the search for a descendant among concurrent versions.
	maxSourceCandidates = 64
	// decodedPastSources is the number of encoded past versions that are candidates.
	decodedPastSources = 4
)

// chainLength returns the size of a block for values of this size. It is a power of two, so a block ends
// wherever a larger one does.
func chainLength(valueBytes int) uint64 {
	const minLength = 8
	length := min(max(maxChainBytes/max(valueBytes, 1), minLength), MaxChainLength)
	return 1 << (bits.Len(uint(length)) - 1)
}

// LogSources are the versions from which new log entries may be deltas. The zero value has none.
type LogSources struct {
	// candidates are sorted by the size of their history.
	candidates []logCandidate
}

type logCandidate struct {
	*Version
	historySize uint64
}

// NewLogSources returns the sources for the versions in logged, which are appended to the log together.
// stored is the key's object after that update, or zero if its versions will not be logged in turn.
func NewLogSources(stored Object, logged []Version) LogSources {
	var s LogSources
	if !slices.ContainsFunc(logged, func(v Version) bool { return v.isSource() }) {
		return s
	}
	oldest := stored.encoded.sourcesFor(logged)
	s.candidates = make([]logCandidate, 0, len(logged)+len(stored.Past)+len(oldest)+len(stored.Versions))
	s.add(logged)
	s.add(stored.Past)
	s.add(oldest)
	// A sibling with a history but without a change may be collapsed, or expire beside another sibling. Its
	// value would then be lost while its ancestors are still needed.
	mayVanish := func(v Version) bool { return v.History != nil && !v.HasChange() }
	if !slices.ContainsFunc(stored.Versions, mayVanish) {
		s.add(stored.Traced().Versions)
	}
	slices.SortStableFunc(s.candidates, func(a, b logCandidate) int { return cmp.Compare(a.historySize, b.historySize) })
	return s
}

// sourcesFor decodes the oldest versions of p, which are the closest to those that have left the past. It
// stops at one if that is a source for all of them, as it is unless writes were concurrent.
func (p *encodedPast) sourcesFor(logged []Version) []Version {
	n := len(p.all())
	if n == 0 {
		return nil
	}
	oldest := p.decodeOldest()
	if len(oldest) == 1 && oldest[0].isSourceForAll(logged) {
		return oldest
	}
	return p.decode(nil, max(n-decodedPastSources, 0), n)
}

// isSourceForAll reports whether v is a source that descends from all the versions.
func (v *Version) isSourceForAll(versions []Version) bool {
	if v.History == nil || !v.isSource() {
		return false
	}
	for i := range versions {
		if !v.History.Seen.seesDots(versions[i].Label) {
			return false
		}
	}
	return true
}

func (s *LogSources) add(versions []Version) {
	for i := range versions {
		if v := &versions[i]; v.History != nil && v.isSource() {
			s.candidates = append(s.candidates, logCandidate{v, v.History.Seen.count()})
		}
	}
}

// For returns the source for the entry of v, which must have a history: its closest descendant in the
// same block. It reports false if the entry has to be whole.
func (s LogSources) For(v *Version) (Source, bool) {
	if len(s.candidates) == 0 || !v.isSource() {
		return Source{}, false
	}
	size, length := v.History.Seen.count(), chainLength(len(v.Bytes))
	first, _ := slices.BinarySearchFunc(s.candidates, size+1, func(c logCandidate, size uint64) int {
		return cmp.Compare(c.historySize, size)
	})
	larger := s.candidates[first:]
	for _, c := range larger[:min(len(larger), maxSourceCandidates)] {
		if c.historySize/length != size/length {
			break
		}
		if c.History.Seen.seesDots(v.Label) {
			return c.AsSource()
		}
	}
	return Source{}, false
}

// AppendPackedEntry is like AppendLogEntry, but stores the value as a delta from a source. If that does
// not pay, it returns dst and false.
func AppendPackedEntry(dst []byte, v Version, from Source) ([]byte, bool) {
	target := v.Bytes
	if base := v.History.base; len(base) > 0 {
		target = slices.Concat(v.Bytes, base)
	}
	const typicalDeltaBytes = 256
	difference, ok := delta.Append(make([]byte, 0, typicalDeltaBytes), from.Bytes, target)
	if !ok {
		return dst, false
	}
	const typicalOverheadBytes = 192
	dst = slices.Grow(dst, len(difference)+typicalOverheadBytes)
	dst = appendDot(append(appendSummary(dst, v.Summary()), packedTag), from.Dot)
	dst = appendBytes(binary.AppendUvarint(dst, uint64(len(v.Bytes))), difference)
	outline := v.Outline()
	outline.History.request = v.History.request
	if outline.History.Kind.storesBase() {
		outline.History.base = appendBase(nil, &outline.Value, &outline.Value)
	}
	return appendLogObject(dst, outline), true
}

// Outline returns v without its value, its stored base and its request. The result tells when v was written and what
// its writer had seen. It must not be merged, shown or stored.
func (v Version) Outline() Version {
	v.Bytes = nil
	if v.History != nil {
		v.History = new(*v.History)
		v.History.base, v.History.request = nil, nil
	}
	return v
}

// IsPackedEntry reports whether a log entry is packed.
func IsPackedEntry(entry []byte) bool {
	return len(entry) > SummaryBytes && IsPacked(entry[SummaryBytes:])
}

// PackedEntry is a decoded log entry whose value is a delta.
type PackedEntry struct {
	// Encoded is the entry as it is stored and sent.
	Encoded []byte
	// Outline is the result of [Version.Outline].
	Outline Version
	Source  Dot

	valueBytes int
	delta      []byte
	request    []byte
}

// DecodePackedEntry is the inverse of AppendPackedEntry. It is safe for arbitrary input. The result
// shares memory with entry.
func DecodePackedEntry(entry []byte) (PackedEntry, error) {
	d := decoder{b: entry}
	summary := d.summary()
	if d.byte() != packedTag {
		d.fail("log entry is not packed")
	}
	e := PackedEntry{Encoded: entry, Source: d.dot()}
	valueBytes := d.uvarint()
	e.delta = d.take(d.uvarint())
	if valueBytes > uint64(delta.TargetBytes(e.delta)) {
		d.fail("value is larger than the target of its delta")
	}
	outline := d.logObject()
	if d.err != nil {
		return PackedEntry{}, d.err
	}
	if len(outline.Bytes) > 0 || outline.History.Kind != summary.Kind || outline.Dot() == e.Source {
		d.fail("outline does not match its log entry")
		return PackedEntry{}, d.err
	}
	e.Outline, e.valueBytes, e.request = outline.Outline(), int(valueBytes), outline.History.request
	return e, nil
}

// UnpackedBytes returns about the size of the whole entry.
func (e *PackedEntry) UnpackedBytes() int { return len(e.Encoded) + delta.TargetBytes(e.delta) }

// HistorySize returns the number of dots in the version's history. That of its source is larger.
func (e *PackedEntry) HistorySize() uint64 { return e.Outline.History.Seen.count() }

// Unpack returns the version with its value.
func (e *PackedEntry) Unpack(find SourceFinder) (Version, error) {
	target, err := applyDelta(e.Source, e.delta, find)
	if err != nil {
		return Version{}, err
	}
	v := e.Outline.Outline() // copies the history
	v.Bytes, v.History.request = target[:e.valueBytes:e.valueBytes], e.request
	d := decoder{b: target[e.valueBytes:]}
	if v.History.Kind.storesBase() {
		v.History.base = d.encodedBase(&v.Value)
	}
	if v.History.Weight < uint64(len(v.Bytes)/pastShare) {
		d.fail("weight below the size")
	}
	if err := d.end(); err != nil {
		return Version{}, err
	}
	return v, nil
}
