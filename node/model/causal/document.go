package causal

import (
	"encoding/binary"
	"iter"
	"slices"
)

// A change document is merged into the key's value when it arrives, and its version has only the result. To
// repeat that merge, a redo needs the document and its resolver. They get an entry of their own in
// the version log, under a dot that is derived from the version's:
//
//	object   a:7 = 13, base 12, MergesDocument
//	log      a':7 = the document 10 → 13, and the resolver that has merged it
//
// No context or history names such a dot, so no merge meets the entry. It therefore needs no storage format:
// earlier releases store, serve and trim it like any other. It travels in the message that replicates its write,
// and is copied to new replicas. But batches and anti-entropy may send the object alone, so it can be missing.
//
// The entry has the version's write id and time, and this value:
//
//	document := u8 flags (foundExpired, hasValues, hasOrder)  8 bytes resolver  [uvarint orderMs]  [edit]
//
// edit.go has the encoding of an edit. An order needs storage format 8.

// documentBit distinguishes the Seq in the dot of a document from that in the dot of its version.
const documentBit = 1 << 60

// maxDocumentBytes bounds the encoded values of a document. Beyond it they are left out, because the log stores
// a large value as a small delta, and a client that formats it differently would multiply that size. Those of a
// document with an order are always kept, because later merges need them.
const maxDocumentBytes = 16 << 10

const (
	documentFoundExpired = 1 << iota
	documentHasValues
	documentHasOrder
)

// ResolverTag is the start of a resolver's hash.
type ResolverTag [8]byte

// Document is a change document, with what its merge has depended on.
type Document struct {
	// Base and Value are the values before and after the client's edit. Their attributes are not kept.
	Base, Value Value
	// LacksValues means that Base and Value were too large to keep.
	LacksValues bool
	Resolver    ResolverTag
	// FoundExpired means that the base of the version had expired, so the document was merged into no value.
	FoundExpired bool
	// OrderMs, if not 0, is the document's place among those that a restore has lost.
	OrderMs uint64
}

// Encode returns the document for a [Draft] with the value result.
func (doc *Document) Encode(result *Value) []byte {
	values := Edit{doc.Base, doc.Value}.encode(result)
	if len(values) > maxDocumentBytes && doc.OrderMs == 0 {
		values = nil
	}
	flags := flag(doc.FoundExpired, documentFoundExpired) | flag(values != nil, documentHasValues)
	var order []byte
	if doc.OrderMs != 0 {
		flags, order = flags|documentHasOrder, binary.AppendUvarint(nil, doc.OrderMs)
	}
	return slices.Concat([]byte{flags}, doc.Resolver[:], order, values)
}

// HasOrder reports whether the document in a log entry has OrderMs.
func HasOrder(entry *Version) bool {
	return len(entry.Bytes) > 0 && entry.Bytes[0]&documentHasOrder != 0
}

// MayHaveDocument reports whether v has the flag MergesDocument. A put with a reused context has the same bit.
func (v *Version) MayHaveDocument() bool { return v.Change().Flags.Has(MergesDocument) }

// DocumentDots returns the dots of the documents that some versions may have.
func DocumentDots(versions iter.Seq[*Version]) Dots {
	var dots []Dot
	for v := range versions {
		if v.MayHaveDocument() {
			dots = append(dots, DocumentDot(v.Dot()))
		}
	}
	return DotsOf(dots...)
}

// DocumentDot returns the dot under which the log has the document of the version with the dot d.
func DocumentDot(d Dot) Dot {
	d.Actor.Seq |= documentBit
	return d
}

// WithDocuments returns the dots of some versions, and those that their documents would have.
func WithDocuments(versions Dots) Dots {
	documents := slices.Clone(versions)
	for i := range documents {
		documents[i].Actor.Seq |= documentBit
	}
	return versions.Union(documents.normal())
}

// DocumentEntries returns the log entries for the documents of a batch. minted are the versions of its drafts.
func DocumentEntries(b *Batch, minted []Version) (entries []Version) {
	for i := range minted {
		encoded := b.Drafts[i].Document
		if encoded == nil {
			continue
		}
		value, label := Value{Bytes: encoded, TimeMs: minted[i].TimeMs}, DotsOf(DocumentDot(minted[i].Dot()))
		entries = append(entries, Version{Value: value, Label: label, Live: label, History: &History{
			Seen:   Basis{Dots: label}.normal(),
			Weight: replacementWeight(value, nil),
			Change: Change{ID: minted[i].History.ID},
		}})
	}
	return entries
}

// DecodeDocument returns the document of the version v from its log entry. It is safe for arbitrary input.
func DecodeDocument(entry, v *Version) (Document, error) {
	d := decoder{b: entry.Bytes}
	// A proposal that was not chosen has the same dots as the next one of its node.
	if entry.Change().ID != v.Change().ID || entry.TimeMs != v.TimeMs {
		d.fail("document of another write")
	}
	flags := d.flags(documentFoundExpired | documentHasValues | documentHasOrder)
	doc := Document{FoundExpired: flags&documentFoundExpired != 0, LacksValues: flags&documentHasValues == 0}
	copy(doc.Resolver[:], d.take(uint64(len(doc.Resolver))))
	if flags&documentHasOrder != 0 {
		if doc.LacksValues {
			d.fail("document with an order, but without values")
		}
		doc.OrderMs = d.uvarint()
	}
	if !doc.LacksValues {
		e := d.edit(&v.Value)
		doc.Base, doc.Value = e.Base, e.Value
	}
	return doc, d.end()
}
