package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/schema"
)

const (
	blockBytes = 1 << 20
	packBytes  = 32 << 20
	// packInterval is the time after which a pack file is stored even if it is not full. It bounds the
	// work that a slow backup loses when it is killed.
	packInterval      = 5 * time.Second
	maxInlineSegments = 4
	compressors       = 4
)

// Writer writes one point. It is safe for concurrent use.
type Writer struct {
	// Base is the data that the new point inherits from its parent and from a resumed backup.
	Base *Snapshot

	archive     *Archive
	encoder     *zstd.Encoder
	incremental bool
	// receiptsExpire is layerReceipts.Expires for the new layers.
	receiptsExpire time.Time
	// mu is held while a pack is stored, so packs are stored in order. Once the pack that lists a
	// layer is durable, so are all blocks of that layer.
	mu struct {
		sync.Mutex
		manifest *Manifest
		roots    map[TreeID]merkle.Digest
		// pack, contents and opened describe the pack that is being filled.
		pack     []byte
		contents packContents
		opened   time.Time
		// copies are the blocks for the point's summary, which has room for copyBytesLeft more.
		copies        []Entry
		copyBytesLeft int
		// err is the first failure to store a pack. No pack is stored after it.
		err error
	}
}

func newWriter(ctx context.Context, a *Archive, m *Manifest, base *Snapshot, receiptLife time.Duration) (_ *Writer, err error) {
	w := &Writer{Base: base, archive: a, incremental: m.Parent != ""}
	if receiptLife > 0 {
		w.receiptsExpire = m.Time.Add(receiptLife)
	}
	w.mu.manifest, w.mu.roots, w.mu.opened = m, map[TreeID]merkle.Digest{}, time.Now()
	w.mu.pack = make([]byte, 0, blockBytes)
	w.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true),
		zstd.WithEncoderConcurrency(compressors), zstd.WithWindowSize(blockBytes), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, err
	}
	if err := w.beginSummary(ctx, m); err != nil {
		return nil, err
	}
	return w, w.putManifest(ctx, startedFile, m)
}

func (w *Writer) put(ctx context.Context, name string, data []byte) error {
	if err := w.archive.storage.Put(ctx, name, data); err != nil {
		return fmt.Errorf("store %s: %w", name, err)
	}
	return nil
}

func (w *Writer) putManifest(ctx context.Context, file string, m *Manifest) error {
	b, err := encodeManifest(m)
	if err != nil {
		return err
	}
	return w.put(ctx, pointFile(m.ID, file), b)
}

// addBlock appends a block to the current pack. If copied is set, it goes into the summary too.
func (w *Writer) addBlock(ctx context.Context, raw []byte, copied bool) (Block, error) {
	compressed := w.encoder.EncodeAll(raw, nil)
	sum := checksum(compressed)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.pack)+len(compressed) > packBytes {
		w.flushLocked(ctx)
	}
	if copied {
		w.copyLocked(sum, compressed)
	}
	return w.appendLocked(compressed, sum), w.mu.err
}

func (w *Writer) appendLocked(compressed []byte, sum string) Block {
	m := w.mu.manifest
	b := Block{packName(m.ID, len(m.Packs)), int64(len(w.mu.pack)), int64(len(compressed)), sum}
	if len(w.mu.pack)+len(compressed) > cap(w.mu.pack) { // grow in one step
		w.mu.pack = append(make([]byte, 0, packBytes+blockBytes), w.mu.pack...)
	}
	w.mu.pack = append(w.mu.pack, compressed...)
	return b
}

func (w *Writer) addJSON(ctx context.Context, v any, copied bool) (Block, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		return Block{}, err
	}
	return w.addBlock(ctx, raw, copied)
}

// flushLocked stores the current pack, and sets mu.err if that fails.
func (w *Writer) flushLocked(ctx context.Context) {
	if w.mu.err != nil || len(w.mu.pack)+len(w.mu.contents.Layers)+len(w.mu.contents.Modules) == 0 {
		return
	}
	var raw []byte
	if raw, w.mu.err = json.Marshal(w.mu.contents); w.mu.err != nil {
		return
	}
	compressed := w.encoder.EncodeAll(raw, nil)
	contentsSum := sha256.Sum256(compressed)
	contents := w.appendLocked(compressed, hex.EncodeToString(contentsSum[:]))
	w.copyLocked(contents.SHA256, compressed)
	file := append(binary.BigEndian.AppendUint32(w.mu.pack, uint32(contents.Size)), contentsSum[:]...)
	fileSum := sha256.Sum256(file)
	w.mu.err = w.put(ctx, contents.File, append(append(file, fileSum[:]...), packMagic...))
	w.mu.manifest.Packs = append(w.mu.manifest.Packs, Pack{contents, hex.EncodeToString(fileSum[:])})
	w.mu.pack, w.mu.contents, w.mu.opened = w.mu.pack[:0], packContents{}, time.Now()
}

// AddModule stores a resolver.
func (w *Writer) AddModule(ctx context.Context, sha256 string, m schema.BackupModule) error {
	block, err := w.addJSON(ctx, m, false)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.contents.Modules == nil {
		w.mu.contents.Modules = make(map[string]Block)
	}
	w.mu.contents.Modules[sha256] = block
	return nil
}

// Outcome names the keyspaces that a run has not copied completely.
type Outcome struct {
	// Partial and Incomplete keyspaces are part of the point. Failed ones and those that were Deleted during the run
	// are not; their layers only serve as the base of the next increment.
	Partial, Incomplete, Failed, Deleted []string
}

// Finish writes the manifest, which makes the point usable.
func (w *Writer) Finish(ctx context.Context, o Outcome) (*Manifest, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flushLocked(ctx)
	if w.mu.err != nil {
		return nil, w.mu.err
	}
	m := w.mu.manifest
	m.Partial, m.PartialKeyspaces, m.Incomplete, m.Failed = len(o.Partial) > 0, o.Partial, o.Incomplete, o.Failed
	m.Keyspaces = slices.DeleteFunc(m.Keyspaces, func(k schema.BackupKeyspace) bool {
		return slices.Contains(o.Failed, k.Name) || slices.Contains(o.Deleted, k.Name)
	})
	for i := range m.Keyspaces {
		k := &m.Keyspaces[i]
		k.Keys = 0
		for p := range m.Partitions {
			root, changed := w.mu.roots[TreeID{k.Name, p}]
			if !changed {
				root = w.Base.Root(TreeID{k.Name, p})
			}
			k.Keys += root.Count
		}
	}
	if err := w.putSummaryLocked(ctx, m); err != nil {
		return nil, err
	}
	if err := w.putManifest(ctx, manifestFile, m); err != nil {
		return nil, err
	}
	if err := w.checkChain(ctx, m); err != nil {
		return nil, errors.Join(err, w.archive.storage.Delete(ctx, pointFile(m.ID, manifestFile)))
	}
	return m, nil
}

// checkChain detects a concurrent prune that has begun to delete the chain of m. See Prune.
func (w *Writer) checkChain(ctx context.Context, m *Manifest) error {
	sizes, err := listSizes(ctx, w.archive.storage)
	if err != nil {
		return err
	}
	for _, m := range w.archive.lineage(m) {
		for _, file := range []string{startedFile, manifestFile} {
			if name := pointFile(m.ID, file); sizes[name] == 0 {
				return fmt.Errorf("%s: %w", name, ErrDeleted)
			}
		}
		if err := checkSizes(sizes, m.Packs); err != nil {
			return err
		}
	}
	return nil
}

// LayerWriter collects the changes of one tree. It is not safe for concurrent use.
type LayerWriter struct {
	w                         *Writer
	layer                     layer
	data, index               []byte
	receiptData, receiptIndex []byte
}

// NewLayer starts a layer on top of the tree in w.Base.
func (w *Writer) NewLayer(id TreeID) *LayerWriter {
	return &LayerWriter{w: w, layer: layer{TreeID: id, Root: digest{w.Base.Root(id)}}}
}

// Set replaces the object of a key, or removes the key if object is empty. previous is the key's
// hash in the base, or zero. Each key may be set once.
func (l *LayerWriter) Set(ctx context.Context, key, object []byte, previous causal.Hash) error {
	var hash causal.Hash
	var indexed []byte
	if len(object) > 0 {
		hash = causal.HashOf(object)
		indexed = hash[:]
	}
	if hash == previous {
		return nil
	}
	l.layer.Entries++
	l.layer.Root.Digest = l.layer.Root.Sub(merkle.Item(key, previous)).Add(merkle.Item(key, hash))
	l.data, l.index = appendEntry(l.data, key, object), appendEntry(l.index, key, indexed)
	if len(l.data) < blockBytes {
		return nil
	}
	return l.flush(ctx)
}

// Len returns the number of changed keys.
func (l *LayerWriter) Len() uint64 { return l.layer.Entries }

func (l *LayerWriter) flush(ctx context.Context) error {
	if len(l.data) == 0 {
		return nil
	}
	data, err := l.w.addBlock(ctx, l.data, false)
	if err != nil {
		return err
	}
	index, err := l.w.addBlock(ctx, l.index, l.w.incremental)
	l.layer.Segments = append(l.layer.Segments, segment{data, index})
	l.data, l.index = l.data[:0], l.index[:0]
	return err
}

// CoverReceipts records which receipts the tree has with this layer. The default is ReceiptsUnknown.
func (l *LayerWriter) CoverReceipts(c ReceiptCoverage) { l.layer.Receipts.Coverage = c }

// Commit adds the layer to the point, unless it changes nothing.
func (l *LayerWriter) Commit(ctx context.Context) error {
	if err := cmp.Or(l.flush(ctx), l.flushReceipts(ctx, 1)); err != nil {
		return err
	}
	w, receipts := l.w, l.layer.Receipts
	if l.layer.Entries == 0 && len(receipts.Data) == 0 && receipts.Coverage <= w.Base.ReceiptCoverage(l.layer.TreeID) {
		return nil
	}
	if len(l.layer.Segments) > maxInlineSegments {
		list, err := w.addJSON(ctx, l.layer.Segments, w.incremental)
		if err != nil {
			return err
		}
		l.layer.Segments, l.layer.SegmentList = nil, &list
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.contents.Layers = append(w.mu.contents.Layers, l.layer)
	w.mu.roots[l.layer.TreeID] = l.layer.Root.Digest
	if time.Since(w.mu.opened) >= packInterval {
		w.flushLocked(ctx)
	}
	return w.mu.err
}
