package admission

import (
	"slices"
	"testing"
)

func TestStep(t *testing.T) {
	allEmpty := founding{isListed: true, allAnswered: true, peersAgree: true}
	enter := []action{commitCluster, recoverReplicas, recordClaim}
	disconnect := []change{cancelHandshakes, closeSessions}
	renewal := []action{renewOldCopy, recoverReplicas, recordClaim, acceptRenewal}
	for _, c := range []struct {
		name  string
		from  phase
		event event
		want  transition
	}{
		{"all nodes are empty", searching, roundEnded{founding: allEmpty}, transition{searching, nil, enter}},
		{"a node is silent", searching, roundEnded{founding: founding{isListed: true}}, transition{next: searching}},
		{"an empty node is rejected", searching, roundEnded{isRejected: true, founding: allEmpty}, transition{next: searching}},
		{"an empty node is quarantined", searching, roundEnded{isQuarantined: true, hasSource: true}, transition{next: searching}},
		{"an empty node is incompatible", searching, roundEnded{isIncompatible: true, hasMetadata: true}, transition{next: searching}},
		{
			"a peer has a cluster", searching,
			roundEnded{hasSource: true, founding: allEmpty},
			transition{adopting, []change{followSource}, []action{fetchMetadata}},
		},
		{"the metadata is fetched", adopting, metadataFetched{}, transition{adopting, nil, enter}},
		{"a peer has sent the metadata", adopting, roundEnded{hasMetadata: true, hasSource: true}, transition{adopting, nil, enter}},
		{"an adoption is interrupted", adopting, quarantineBegan{}, transition{searching, []change{closeSessions}, nil}},
		{"an empty node has entered", adopting, claimRecorded{}, transition{active, []change{forgetVerdicts}, nil}},

		{"all members confirm the disk", surveying, roundEnded{}, transition{surveying, nil, []action{recordClaim}}},
		{"the disk may be a copy", surveying, roundEnded{mayReuseDots: true}, transition{surveying, nil, []action{raiseIncarnation, recordClaim}}},
		{"a member is incompatible", surveying, roundEnded{isIncompatible: true}, transition{next: surveying}},
		{"the survey has ended", surveying, claimRecorded{}, transition{next: active}},
		{"a peer objects during the claim", quarantined, claimRecorded{isQuarantined: true}, transition{next: quarantined}},

		{"a peer objects", active, quarantineBegan{}, transition{quarantined, []change{closeSessions}, nil}},
		{"the objection lasts", quarantined, roundEnded{isQuarantined: true, isOldCopy: true}, transition{next: quarantined}},
		{"the objection has ended", quarantined, roundEnded{}, transition{quarantined, nil, []action{recoverReplicas, recordClaim}}},
		{"an administrator joins it", quarantined, roundEnded{isQuarantined: true, mustSetAside: true}, transition{quarantined, nil, []action{restart}}},

		{"the disk is an old copy", active, roundEnded{isOldCopy: true}, transition{surveying, disconnect, renewal}},
		{"another cluster outranks it", quarantined, roundEnded{isQuarantined: true, isOutranked: true}, transition{quarantined, disconnect, []action{discardMetadata}}},
		{"an unused partial cluster is rejected", active, roundEnded{isRejected: true, isPartial: true}, transition{surveying, disconnect, []action{discardMetadata}}},
		{"a used partial cluster is rejected", active, roundEnded{isRejected: true, isPartial: true, isInUse: true, isMarkedUsed: true}, transition{next: active}},
		{"a complete cluster is rejected", active, roundEnded{isRejected: true}, transition{next: active}},
		{"the metadata is discarded", surveying, metadataDiscarded{}, transition{searching, []change{forgetApplicantsAndVotes, forgetVerdicts}, nil}},

		{"the first data arrives", active, roundEnded{isInUse: true}, transition{active, nil, []action{markUsed}}},
		{"nothing has changed", active, roundEnded{isInUse: true, isMarkedUsed: true}, transition{next: active}},
	} {
		got := step(c.from, c.event)
		if got.next != c.want.next || !slices.Equal(got.changes, c.want.changes) || !slices.Equal(got.actions, c.want.actions) {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestFounding(t *testing.T) {
	for _, c := range []struct {
		name                   string
		facts                  founding
		wantFound, wantForbids bool
	}{
		{"all are empty", founding{isListed: true, allAnswered: true}, true, false},
		{"one is silent", founding{isListed: true, peersAgree: true}, false, false},
		{"one was admitted", founding{isListed: true, allAnswered: true, hasSessions: true}, false, false},
		{"only the template matches", founding{allAnswered: true, peersAgree: true}, false, true},
		{"cluster_id", founding{isListed: true, hasClusterID: true, allAnswered: true, peersAgree: true}, false, true},
		{"bootstrap", founding{isListed: true, hasClusterID: true, hasBootstrap: true, allAnswered: true, peersAgree: true}, true, false},
		{"bootstrap while one is silent", founding{isListed: true, hasClusterID: true, hasBootstrap: true, peersAgree: true}, false, true},
		{"bootstrap beside another cluster_id", founding{isListed: true, hasClusterID: true, hasBootstrap: true, allAnswered: true}, false, true},
	} {
		founds := slices.Contains(step(searching, roundEnded{founding: c.facts}).actions, commitCluster)
		if forbids := c.facts.isForbidden(); founds != c.wantFound || forbids != c.wantForbids {
			t.Errorf("%s: founds = %t and isForbidden = %t, want %t and %t", c.name, founds, forbids, c.wantFound, c.wantForbids)
		}
	}
}
