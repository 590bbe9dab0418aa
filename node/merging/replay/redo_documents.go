package replay

import (
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// The version of a change document looks like a put of the merged value, and so hides a wrong merge. Redo
// repeats that merge from the document, which the log has beside the version; see causal/document.go.
//
//	stored   12 → the document 10 → 13 is merged as 13
//	redone   12 → the same document is merged as 15
//
// Without the document, the version counts as an unknown base.

// findReusedContexts notes the contexts with which clients have made different writes.
func (d *redo) findReusedContexts() {
	first := make(map[causal.ContextTag]causal.WriteID)
	d.reused = make(map[causal.ContextTag]bool)
	for _, v := range d.loaded {
		id := v.Change().ID
		if other, ok := first[id.ContextTag()]; !ok {
			first[id.ContextTag()] = id
		} else if other != id {
			d.reused[id.ContextTag()] = true
		}
	}
}

// hasDocument reports whether v is the result of a merged change document. A put with a reused context has the
// same flag, but shares its context tag with another write, which an operation never does.
func (d *redo) hasDocument(v version) bool {
	return v.MayHaveDocument() && !d.reused[v.Change().ID.ContextTag()]
}

// readDocuments replaces d.documents by the log entries for these versions.
func (d *redo) readDocuments(versions []version) {
	var dots []causal.Dot
	for _, v := range versions {
		if d.hasDocument(v) {
			dots = append(dots, causal.DocumentDot(v.Dot()))
		}
	}
	d.documents = make(map[causal.Dot]*causal.Version, len(dots))
	if len(dots) == 0 {
		return
	}
	for _, entry := range d.r.Log.Versions(causal.DotsOf(dots...)) {
		d.documents[entry.Dot()] = &entry
	}
}

// redoDocument returns the value that v should have, if its document was merged into read instead of right. It
// reports false if the document's values are not known, so that v has to count as a put.
func (d *redo) redoDocument(v version, read, right causal.Value) (value causal.Value, known bool, err error) {
	entry := d.documents[causal.DocumentDot(v.Dot())]
	if entry == nil && d.r.Log.Incomplete() {
		return value, false, fork.ErrMissing
	}
	var doc causal.Document
	if entry != nil {
		doc, err = causal.DecodeDocument(entry, v.Version)
	}
	isMissing, isActive := entry == nil || err != nil, doc.Resolver == d.Active
	if isMissing || doc.LacksValues || doc.OrderMs != 0 { // a resent document was not merged into read alone
		if isMissing || !isActive {
			d.out.UnknownBases++
		}
		return value, false, nil
	}

	merge := func(current causal.Value) (causal.Value, error) {
		current.TimeMs = read.TimeMs // a rule that goes by time must decide as before
		if doc.FoundExpired {
			current = causal.Value{Deleted: true}
		}
		return d.replayer(nil, d.r.Resolver).rebase(State{Value: current, Seen: v.Seen.Minus(v.Label)}, doc.Base, doc.Value)
	}
	value = v.Value
	if !isActive {
		if value, err = merge(read); err != nil {
			return value, false, err
		}
		if !value.SameContent(&v.Value) {
			d.out.Merges++
		}
	}
	if !right.SameContent(&read) {
		if value, err = merge(right); err != nil {
			return value, false, err
		}
	}
	// Later merges have taken a tombstone for a reset, and a value for a change, so neither can replace the other.
	if value.Deleted != v.Deleted {
		d.out.UnknownBases++
		return value, false, nil
	}
	return value, true, nil
}
