package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"
)

// A summary holds copies of a point's manifest, of the tables of contents of its packs, of its indexes of receipts and, for
// an increment, of its other indexes. The key of an entry is the manifest's file name, or the block's checksum.
// The copies serve two purposes:
//
//   - A restore still finds the data if a manifest or a table of contents is damaged.
//   - An increment gets what it needs of all earlier increments with a few requests.
//
// For the second purpose, a new summary takes in the entries of the summaries before it while these
// are not much larger. With increments of equal size, the 11th point then needs the summaries of the
// 8th, the 10th and its own. A chain of 100 points needs at most about 7, and no entry is copied more
// often than that.

// maxCopyBytes bounds the blocks in the summaries of one point, which a reader keeps in memory.
// Further blocks are read from their packs.
const maxCopyBytes = 32 << 20

func entryBytes(entries []Entry) (n int) {
	for _, e := range entries {
		n += len(e.Key) + len(e.Object)
	}
	return n
}

func (a *Archive) readSummary(ctx context.Context, id string) ([]Entry, error) {
	name := pointFile(id, summaryFile)
	b, err := a.read(ctx, name, 0, a.sizes[name])
	if err != nil {
		return nil, err
	}
	end := max(len(b)-sha256.Size, 0)
	if sum := sha256.Sum256(b[:end]); !bytes.Equal(sum[:], b[end:]) {
		return nil, damaged(name, "checksum mismatch")
	}
	raw, err := a.decoder.DecodeAll(b[:end], nil)
	if err != nil {
		return nil, damaged(name, "%v", err)
	}
	entries, err := decodeEntries(raw)
	if err != nil {
		return nil, damaged(name, "%v", err)
	}
	return entries, nil
}

// loadSummary makes the copies in a point's summary available to readManifest and readBlock.
func (a *Archive) loadSummary(ctx context.Context, id string) error {
	if _, ok := a.summaries[id]; ok {
		return nil
	}
	entries, err := a.readSummary(ctx, id)
	if err != nil {
		return err
	}
	a.summaries[id] = entries
	for _, e := range entries {
		a.copies[string(e.Key)] = e.Object
	}
	return nil
}

func (a *Archive) loadSummaries(ctx context.Context, m *Manifest) error {
	for _, id := range m.Summaries {
		if err := a.loadSummary(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// manifestCopy returns the manifest of a point if a loaded summary has it, or else nil.
func (a *Archive) manifestCopy(id string) *Manifest {
	name := pointFile(id, manifestFile)
	if m, err := decodeManifest(name, a.copies[name]); err == nil && m.ID == id {
		return m
	}
	return nil
}

// inheritedSummaries returns the ids of the summaries of m's parent. Begin has loaded them.
func (a *Archive) inheritedSummaries(m *Manifest) []string {
	if m.Parent == "" {
		return nil
	}
	return slices.Clone(a.byID[m.Parent].Manifest.Summaries)
}

// beginSummary copies the tables of contents of the packs that m has taken over from another run.
func (w *Writer) beginSummary(ctx context.Context, m *Manifest) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.copyBytesLeft = maxCopyBytes
	for _, id := range w.archive.inheritedSummaries(m) {
		w.mu.copyBytesLeft -= entryBytes(w.archive.summaries[id])
	}
	for _, pack := range m.Packs {
		compressed, err := w.archive.readCompressed(ctx, pack.Contents)
		if err != nil {
			return err
		}
		w.copyLocked(pack.Contents.SHA256, compressed)
	}
	return nil
}

// summaryHasRoom reports whether the summary may take an index of receipts. Those leave half of it to the other blocks,
// whose copies also protect keys from damage.
func (w *Writer) summaryHasRoom() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.copyBytesLeft > maxCopyBytes/2
}

func (w *Writer) copyLocked(sum string, compressed []byte) {
	if size := len(sum) + len(compressed); size <= w.mu.copyBytesLeft {
		w.mu.copyBytesLeft -= size
		w.mu.copies = append(w.mu.copies, Entry{Key: []byte(sum), Object: bytes.Clone(compressed)})
	}
}

// putSummaryLocked sets m.Summaries and stores the point's summary.
func (w *Writer) putSummaryLocked(ctx context.Context, m *Manifest) error {
	manifest, err := encodeManifest(m) // only for its size
	if err != nil {
		return err
	}
	entries, ids := w.mu.copies, w.archive.inheritedSummaries(m)
	for len(ids) > 0 {
		earlier := w.archive.summaries[ids[len(ids)-1]]
		if 2*entryBytes(earlier) > 3*(entryBytes(entries)+len(manifest)) {
			break
		}
		entries, ids = slices.Concat(earlier, entries), ids[:len(ids)-1]
	}
	m.Summaries = append(ids, m.ID)
	if manifest, err = encodeManifest(m); err != nil {
		return err
	}
	var raw []byte
	for _, e := range entries {
		raw = appendEntry(raw, e.Key, e.Object)
	}
	file := w.encoder.EncodeAll(appendEntry(raw, []byte(pointFile(m.ID, manifestFile)), manifest), nil)
	sum := sha256.Sum256(file)
	return w.put(ctx, pointFile(m.ID, summaryFile), append(file, sum[:]...))
}
