package cluster

// An offline device must find out which of its acknowledged changes a restore has lost. So it labels each with the era
// of the keyspace, which a restore ends. The new era says up to which time it has the writes of the earlier ones.
//
// Example: era a is backed up at 02:00, and restored as era b. That is backed up at 09:00, and restored as c. Then c
// has the writes of b up to 09:00, and those of a up to 02:00.

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"dynamo/node/schema"
)

const (
	kindEra = "era" // eraBody
	// kindCollected has no body. Its version is CollectedMs.
	kindCollected = "collected"
	// maxEraOrigins bounds the header that has them.
	maxEraOrigins = 8
)

type eraBody struct {
	schema.Era
	// ExactPointMs is RestorePointMs at the end of an exact restore.
	ExactPointMs int64 `json:"exact_point_ms,omitempty"`
}

func eraID(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return base64.RawURLEncoding.EncodeToString(sum[:6])
}

// Era returns the present era of a keyspace.
func (v *View) Era(k Keyspace) schema.Era {
	if era := generationRecord[eraBody](v, kindEra, k).Era; era.ID != "" {
		return era
	}
	return schema.Era{ID: eraID(v.ClusterID(), k.ID())}
}

// RecordOrigins notes that a keyspace has been restored from the first of origins. A restore by writes keeps the era,
// whose writes the keyspace still has, unless a rebuilt cluster with a chosen ID has that of the backup.
func (s *State) RecordOrigins(ctx context.Context, k Keyspace, origins []schema.EraOrigin, isExact bool) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		body := eraBody{Era: schema.Era{ID: c.old.Era(k).ID, Origins: origins[:min(len(origins), maxEraOrigins)]}}
		body.BeganMs = s.opts.ClusterNow().UnixMilli()
		if isExact || slices.ContainsFunc(origins, func(o schema.EraOrigin) bool { return o.Era == body.ID }) {
			body.ID = eraID(body.ID, s.opts.ClusterNow().UnixNano())
		}
		if isExact {
			body.ExactPointMs = c.old.RestorePointMs(k)
		}
		return c.put(generationKey(kindEra, k), body)
	})
	return err
}

// RewrittenPointMs is RestorePointMs, unless an exact restore has set that. The keyspace may have the effects of
// operations up to this time without their idempotency keys.
func (v *View) RewrittenPointMs(k Keyspace) int64 {
	if pointMs := v.RestorePointMs(k); pointMs != generationRecord[eraBody](v, kindEra, k).ExactPointMs {
		return pointMs
	}
	return 0
}

// CollectedMs returns a time after which no key that garbage collection has removed was written, or 0. It does not cover
// the collections of release 0.15.
func (v *View) CollectedMs(k Keyspace) int64 {
	return int64(v.doc.records[generationKey(kindCollected, k)].version)
}

// RecordCollection must succeed before deleted keys are removed that have been unchanged for settleAfter. It waits
// until all members have a CollectedMs that covers them.
func (s *State) RecordCollection(ctx context.Context, k Keyspace, settleAfter time.Duration) error {
	upToMs := s.opts.ClusterNow().Add(-settleAfter).UnixMilli()
	if stored := s.storedCollections.Load(); stored != nil && stored.CollectedMs(k) >= upToMs {
		return nil
	}
	v, err := s.apply(func(c *change) error {
		if c.old.CollectedMs(k) < upToMs { // the addition spares a change of the metadata for each round
			c.raiseVersion(generationKey(kindCollected, k), uint64(upToMs+settleAfter.Milliseconds()/4))
		}
		return nil
	})
	if err == nil {
		_, err = s.syncHolders(ctx)
	}
	if err != nil {
		return fmt.Errorf("record the garbage collection of keyspace %s: %w", k.Name, err)
	}
	s.storedCollections.Store(v)
	return nil
}
