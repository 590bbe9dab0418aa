// Package archive reads and writes the files of a backup. Files are immutable:
//
//	points/<UTC time>-<random>/started        a Manifest, written first
//	                           <number>.pack  data
//	                           summary        copies of the manifest and of small blocks; see summary.go
//	                           manifest       a Manifest, written last
//	                           damaged        the error as text, while the point fails verification
//
// A point lists the packs that it adds to its parent. A full point has no parent, and forms a chain
// with its descendants. Chains share no files.
//
// A tree holds the keys of one keyspace in one partition. Each run that finds it changed adds a
// layer, whose entries replace those of older layers. They are never joined: a tombstone may have
// been garbage collected between two runs.
//
//	manifest := JSON  "\nsha256 "  hex SHA-256 of the JSON  "\n"
//	pack     := block*  block with packContents  footer
//	footer   := u32 size of the last block  its SHA-256  SHA-256 of all earlier bytes  "DYPACK1\n"
//	summary  := zstd frame of entry*  its SHA-256
//	block    := zstd frame of JSON or of entry*
//	entry    := uvarint length  key  uvarint length  value
//
// The value of an entry is an encoded causal.Object in a data block, and its hash in an index
// block. An empty value removes the key. A layer has further blocks for receipts; see receipts.go.
//
// Release 0.3 writes no summary and none of the manifest's optional fields other than parent, resumes
// and partial. It ignores them when it reads, so they did not need a new format version.
package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/merkle"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

const (
	formatVersion = 1

	pointsDir    = "points"
	startedFile  = "started"
	manifestFile = "manifest"
	summaryFile  = "summary"
	markerFile   = "damaged"
	idTimeLayout = "20060102T150405.000Z"

	packMagic   = "DYPACK1\n"
	footerBytes = 4 + 2*sha256.Size + int64(len(packMagic))
	// maxFileBytes bounds any file and any decompressed block.
	maxFileBytes  = 256 << 20
	maxPartitions = 1 << 16
)

var (
	// ErrDamaged is wrapped by errors about missing or corrupt files.
	ErrDamaged = errors.New("damaged backup")
	// ErrDeleted is wrapped by errors about files that have disappeared since the location was listed.
	// That is not damage; Archive.Reload brings the listing up to date.
	ErrDeleted = errors.New("the file was deleted meanwhile, probably by prune")
)

func damaged(name, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrDamaged, name, fmt.Sprintf(format, args...))
}

// Manifest describes a restore point.
type Manifest struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Parent string `json:"parent,omitempty"`
	// Chain identifies the chain, which is a full point and the incremental points that build on it.
	// It is the id of the backup run that started the chain.
	Chain string `json:"chain"`
	// Resumes is the id of the unfinished run whose packs this one has taken over.
	Resumes string `json:"resumes,omitempty"`
	// Cluster is the name of the cluster. A cluster that is rebuilt from its file has the same name,
	// but another ClusterID or Founding.
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id,omitempty"`
	// Founding is set if the cluster file has chosen the ClusterID, which every rebuilt cluster then has
	// too. It is the random ID of one of the cluster's disks. Release 0.4 does not set it.
	Founding string `json:"founding,omitempty"`
	// FoundingAdopts is the id of a point of this cluster that has its ClusterID, but no Founding. Earlier
	// points of that kind belong to the cluster too.
	FoundingAdopts string `json:"founding_adopts,omitempty"`
	// Adopts is the id of a point of this cluster that has no ClusterID. Earlier points without one
	// belong to the cluster too, if they have its name.
	Adopts     string    `json:"adopts,omitempty"`
	Partitions int       `json:"partitions"`
	Time       time.Time `json:"time"`
	// Partial means that too few replicas answered for the PartialKeyspaces, or for any keyspace if
	// that list is empty.
	Partial          bool     `json:"partial,omitempty"`
	PartialKeyspaces []string `json:"partial_keyspaces,omitempty"`
	// Incomplete names the keyspaces for which enough replicas answered, but whose latest writes may be on
	// unreachable members alone. Unlike a partial one, such a copy is the best that a restore can choose.
	Incomplete []string `json:"incomplete_keyspaces,omitempty"`
	// Failed names the keyspaces that the run could not copy. They are not in Keyspaces.
	Failed    []string                `json:"failed_keyspaces,omitempty"`
	Keyspaces []schema.BackupKeyspace `json:"keyspaces"`
	Packs     []Pack                  `json:"packs"`
	// RestoreSteps is that of the catalog.
	RestoreSteps map[string]uint64 `json:"restore_steps,omitempty"`
	// Summaries has the ids of the points whose summaries together cover the chain up to this point.
	// The last one is this point's.
	Summaries []string `json:"summaries,omitempty"`
}

// Keyspace returns the definition of a keyspace, if the point has it.
func (m *Manifest) Keyspace(name string) (k schema.BackupKeyspace, ok bool) {
	if i := slices.IndexFunc(m.Keyspaces, func(k schema.BackupKeyspace) bool { return k.Name == name }); i >= 0 {
		return m.Keyspaces[i], true
	}
	return k, false
}

// Covers reports whether the point has a keyspace, and enough replicas answered for it.
func (m *Manifest) Covers(name string) bool {
	_, ok := m.Keyspace(name)
	return ok && (!m.Partial || (len(m.PartialKeyspaces) > 0 && !slices.Contains(m.PartialKeyspaces, name)))
}

// HasAllWrites is like Covers, but false for an incomplete keyspace.
func (m *Manifest) HasAllWrites(name string) bool {
	return m.Covers(name) && !slices.Contains(m.Incomplete, name)
}

// Keys returns the number of keys in the point, including tombstones.
func (m *Manifest) Keys() (n uint64) {
	for _, k := range m.Keyspaces {
		n += k.Keys
	}
	return n
}

// Bytes returns the size of the packs that the point adds.
func (m *Manifest) Bytes() (n int64) {
	for _, p := range m.Packs {
		n += p.size()
	}
	return n
}

// Pack identifies a pack file.
type Pack struct {
	Contents Block  `json:"contents"`
	SHA256   string `json:"sha256"`
}

func (p Pack) name() string { return p.Contents.File }
func (p Pack) size() int64  { return p.Contents.Offset + p.Contents.Size + footerBytes }

// Block locates a compressed block.
type Block struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// packContents is the table of contents of a pack file. It lists the layers and modules that were
// completed in this pack; their blocks may be in earlier packs.
type packContents struct {
	Layers []layer `json:"layers,omitempty"`
	// Modules maps the hash of each resolver to the block that holds its schema.BackupModule.
	Modules map[string]Block `json:"modules,omitempty"`
}

// TreeID names the keys of one keyspace in one partition.
type TreeID struct {
	Keyspace  string `json:"keyspace"`
	Partition int    `json:"partition"`
}

// layer holds the changes that one backup made to a tree, the keys of one keyspace in one partition.
// It has at most one entry for each key.
type layer struct {
	TreeID
	// Root is the digest of the whole tree after this layer is applied. It is computed from the
	// objects in the backup and not taken from the replicas, which keep changing while a backup runs.
	Root    digest `json:"root"`
	Entries uint64 `json:"entries"`
	// Segments locates the layer's data. A long list is stored in the block SegmentList instead, so
	// that it takes memory only while the layer is being read.
	Segments    []segment     `json:"segments,omitempty"`
	SegmentList *Block        `json:"segment_list,omitempty"`
	Receipts    layerReceipts `json:"receipts,omitzero"`
}

// segment is a data block and its index, which has the same keys.
type segment struct {
	Data  Block `json:"data"`
	Index Block `json:"index"`
}

// digest is a merkle.Digest that is encoded as a hexadecimal string in JSON.
type digest struct{ merkle.Digest }

func (d digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d.AppendTo(nil)), nil }

func (d *digest) UnmarshalText(text []byte) error {
	b, err := hex.AppendDecode(nil, text)
	if err == nil {
		d.Digest, err = merkle.DecodeDigest(b)
	}
	return err
}

// Entry is a key and its encoded object. In an index block, the field Object holds the object's hash
// instead.
type Entry = wire.ListEntry

func appendEntry(dst, key, value []byte) []byte {
	return wire.AppendBytes(wire.AppendBytes(dst, key), value)
}

func decodeEntries(b []byte) ([]Entry, error) {
	var entries []Entry
	d := wire.NewDecoder(b)
	for d.Len() > 0 {
		e := Entry{Key: d.Key(), Object: d.Blob()}
		if len(e.Key) == 0 {
			d.Fail("empty key")
		}
		entries = append(entries, e)
	}
	return entries, d.End()
}

func checksum(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

const checksumPrefix = "\nsha256 "

func encodeManifest(m *Manifest) ([]byte, error) {
	b, err := json.MarshalIndent(m, "", " ")
	return fmt.Appendln(b, checksumPrefix+checksum(b)), err
}

func decodeManifest(name string, b []byte) (*Manifest, error) {
	body, sum, _ := bytes.Cut(b, []byte(checksumPrefix))
	if string(sum) != checksum(body)+"\n" {
		return nil, damaged(name, "checksum mismatch")
	}
	var m Manifest
	switch err := json.Unmarshal(body, &m); {
	case m.Format > formatVersion:
		return nil, fmt.Errorf("%s has backup format %d, which needs a newer release of dynamo", name, m.Format)
	case err != nil:
		return nil, damaged(name, "%v", err)
	case m.Partitions < 1 || m.Partitions > maxPartitions || m.Parent >= m.ID:
		return nil, damaged(name, "invalid partition count or parent")
	}
	return &m, nil
}
