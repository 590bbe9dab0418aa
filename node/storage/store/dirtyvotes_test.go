package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/paxos"
	"dynamo/node/model/record"
)

func testVote(ballot uint64, proposal string) record.Vote {
	return record.Vote{Record: paxos.Record{Ballot: ballot, Proposal: []byte(proposal)}}
}

func wantVote(t *testing.T, s *Store, ref Ref, want record.Vote) {
	t.Helper()
	got, err := s.Vote(ref)
	if err != nil || got.Ballot != want.Ballot || !bytes.Equal(got.Proposal, want.Proposal) {
		t.Fatalf("vote of %s: got ballot %d with %d bytes, %v; want ballot %d with %d bytes",
			ref.Key, got.Ballot, len(got.Proposal), err, want.Ballot, len(want.Proposal))
	}
}

// Lookups and scans see the latest votes and all receipts, whether those are dirty, written back or replayed.
func TestVotesAndReceiptsSurviveCheckpointsAndCrashes(t *testing.T) {
	fs := vfs.NewCrashableMem()
	random := rand.New(rand.NewPCG(1, 2))
	s := mustOpen(t, testOptions(fs, 1))
	refs := []Ref{own(0, 1, "a"), own(1, 1, "b"), own(1, 2, "c")}
	votes := make([]record.Vote, len(refs))
	receipts := make(map[byte]Ref)
	var stamp record.VoteStamp
	for step := range byte(250) {
		i := random.IntN(len(refs))
		switch random.IntN(16) {
		case 0:
			assert.OK(t, s.Flush(t.Context()))
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			s = mustOpen(t, testOptions(fs, step))
		case 1:
			assert.OK(t, s.tryCheckpoint())
		case 2:
			scanned := make(map[string]uint64)
			assert.OK(t, s.ScanVotes(Ref{}, func(ref Ref, v record.Vote, _ error) bool {
				scanned[string(ref.Key)] = v.Ballot
				return true
			}))
			for i, ref := range refs {
				if got := scanned[string(ref.Key)]; got != votes[i].Ballot {
					t.Fatalf("step %d: the scan has ballot %d for %s, want %d", step, got, ref.Key, votes[i].Ballot)
				}
			}
		case 3:
			page, _, err := s.PartitionReceipts(refs[i].Partition, nil, 1000)
			assert.OK(t, err)
			want := 0
			for _, ref := range receipts {
				if ref.Partition == refs[i].Partition {
					want++
				}
			}
			if len(page) != want {
				t.Fatalf("step %d: the partition has %d receipts, want %d", step, len(page), want)
			}
		case 4:
			got, err := s.VoteStamp()
			if err != nil || got != stamp {
				t.Fatalf("step %d: got the stamp %+v, %v; want %+v", step, got, err, stamp)
			}
		case 5, 6, 7, 8:
			storeReceipt(t, s, refs[i], step)
			receipts[step] = refs[i]
		case 9, 10, 11:
			votes[i] = record.Vote{}
			assert.OK(t, s.PutVote(refs[i], votes[i]))
		default:
			votes[i] = testVote(uint64(step)+1, string(rune(step)))
			stamp.Count++
			assert.OK(t, errors.Join(s.PutVote(refs[i], votes[i]), s.PutVoteStamp(stamp)))
		}
		for i, ref := range refs {
			wantVote(t, s, ref, votes[i])
		}
		for n, ref := range receipts {
			if !findsReceipt(t, s, ref, testReceipt(n)) {
				t.Fatalf("step %d: receipt %d is missing", step, n)
			}
		}
	}
	assert.OK(t, s.tryCheckpoint())
	if bytes := s.dirtyBytes.Load(); bytes != 0 {
		t.Errorf("%d bytes are dirty after a checkpoint", bytes)
	}
}

// A write-back does not block other calls, so they must find a vote at every stage of it.
func TestVotesDuringWriteBack(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	var wg sync.WaitGroup
	defer wg.Wait()
	const keys = 50
	for ballot := uint64(1); ballot <= 100; ballot++ {
		for i := range keys {
			assert.OK(t, s.PutVote(own(0, 1, numberedKey(i)), testVote(ballot, "proposal")))
		}
		wg.Go(func() {
			if err := s.writeBackVotes(); err != nil {
				t.Error(err)
			}
		})
		for i := range keys {
			wantVote(t, s, own(0, 1, numberedKey(i)), testVote(ballot, "proposal"))
		}
	}
}

// On a full disk no checkpoint can finish, so only the journal has the votes and receipts.
func TestDirtyVotesAndReceiptsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFullDisk(t, 64*mib, 16<<10, inPartitions(7))
		votes := make([]record.Vote, 200)
		for i := range votes {
			assert.OK(t, f.add())
			storeReceipt(t, f.s, own(0, 2, numberedKey(i)), byte(i))
			votes[i] = testVote(uint64(i)+1, f.value(i))
			assert.OK(t, f.s.PutVote(f.ref(i), votes[i]))
		}
		assert.OK(t, f.s.Flush(t.Context()))
		verify := func() {
			t.Helper()
			want := 0
			for i, v := range votes {
				wantVote(t, f.s, f.ref(i), v)
				if v.Ballot != 0 {
					want++
				}
				if !findsReceipt(t, f.s, own(0, 2, numberedKey(i)), testReceipt(byte(i))) {
					t.Fatalf("receipt %d is missing", i)
				}
			}
			scanned := 0
			assert.OK(t, f.s.ScanVotes(Ref{}, func(Ref, record.Vote, error) bool {
				scanned++
				return true
			}))
			if scanned != want {
				t.Fatalf("the scan found %d votes, want %d", scanned, want)
			}
		}

		f.disk.fill(false)
		advance(time.Second)
		for i := range 3 {
			// The store has freed its ballast, and its journal too if a checkpoint was about to finish. It may then
			// take writes until its next check.
			f.disk.fill(false)
			advance(spaceCheckInterval)
			f.wantRefused()
			verify()
			// A full disk still releases proposals, and accepts small ones, such as that of a delete.
			votes[i] = record.Vote{}
			votes[i+100] = testVote(1000, "delete")
			assert.OK(t, f.s.PutVote(f.ref(i), votes[i]))
			assert.OK(t, f.s.PutVote(f.ref(i+100), votes[i+100]))
			assert.OK(t, f.s.Flush(t.Context()))
			mustClose(t, f.s)
			f.disk.fill(false)
			f.open()
		}
		f.disk.unfill()
		advance(3 * time.Second)
		assert.OK(t, f.add())
		mustClose(t, f.s)
		f.open()
		verify()
	})
}
