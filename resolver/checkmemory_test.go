package resolver

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

func TestReserveForCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 64 << 20
		m := &Module{runtime: &Runtime{checkMemory: newCheckMemory(Options{CheckBytes: share, Now: time.Now})}}
		reserve := func(keyspace string, bytes int64, kind CheckKind) (release func(), _ error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return m.ReserveForCheck(ctx, keyspace, bytes, kind)
		}
		// An upload and a merge that exceed the share both run.
		_, err := reserve("a", 10*share, FullCheck)
		assert.OK(t, err)
		release, err := reserve("a", 10*share, BriefCheck)
		assert.OK(t, err)
		for _, c := range []struct {
			name, keyspace string
			bytes          int64
			kind           CheckKind
			want           Code
		}{
			{"small value", "a", share / 64, BriefCheck, ""},
			{"large value of another keyspace", "b", share / 4, BriefCheck, ""},
			{"large value of the same keyspace", "a", share / 4, BriefCheck, ""},
			{"upload with small samples", "b", share / 512, FullCheck, ""},
			{"another value that exceeds the share", "b", 10 * share, BriefCheck, CodeCanceled},
			{"another upload", "b", share, FullCheck, CodeCanceled},
		} {
			done, err := reserve(c.keyspace, c.bytes, c.kind)
			if CodeOf(err) != c.want {
				t.Errorf("%s: got %v, want %q", c.name, err, c.want)
			}
			if err == nil {
				done()
			}
		}
		release()
		_, err = reserve("a", 10*share, BriefCheck)
		assert.OK(t, err)
	})
}

func TestChecksPassWaitingHugeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 64 << 20
		m := &Module{runtime: &Runtime{checkMemory: newCheckMemory(Options{CheckBytes: share, Now: time.Now})}}
		for _, keyspace := range []string{"a", "a", "b"} {
			go func() { _, _ = m.ReserveForCheck(t.Context(), keyspace, share, BriefCheck) }() // the first never ends
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, keyspace := range []string{"a", "a", "b", "c"} {
			_, err := m.ReserveForCheck(ctx, keyspace, share/16, BriefCheck)
			assert.OK(t, err)
		}
	})
}
