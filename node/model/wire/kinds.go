package wire

import (
	"fmt"

	"dynamo/node/model/ring"
)

// Kind is the byte that identifies a message type on the wire. Values must never be reused.
type Kind uint8

// The kinds of messages. A retired one leaves a gap.
const (
	KindPing Kind = iota + 1
	KindAck
	KindFailure
	KindRead
	KindReadReply
	KindApply
	_
	_
	KindInspect
	KindInspectReply
	_
	_
	KindMetaSync
	KindMetaSyncReply
	KindModuleGet
	KindModuleReply
	KindModulePut
	KindTreeCompare
	KindTreeCompareReply
	KindTreeDigests
	KindTreeDigestsReply
	KindTreeKeys
	KindTreeKeysReply
	KindObjectsGet
	KindObjectsReply
	KindObjectsPut
	KindSettleBarrier
	KindSettleBarrierReply
	KindSettleFence
	KindSettleFenceReply
	KindSettleCheck
	KindSettleCheckReply
	KindSettleApply
	KindSettleApplyReply
	KindClaim
	KindResolverAct
	KindResolverActReply
	KindMoveState
	KindMoveStateReply
	KindHealth
	KindHealthReply
	KindPasts
	KindPastsReply
	KindCensus
	KindCensusReply
	KindObjectsKeep
	KindClock
	KindClockReply
	KindKeys
	KindKeysReply
	KindChange
	KindChangeReply
	KindCheckpoint
	KindHistory
	KindHistoryReply
	KindSurvey
	KindSurveyReply
	KindReadMany
	KindReadManyReply
	KindMint
	KindMintReply
	KindBackupRead
	KindBackupPage
	KindRestoreCheck
	KindPoll
	KindPollReply
	KindReceipts
	KindReceiptsReply
	KindPrepare
	KindAccept
	KindVote
	KindRelease
	KindComplete
	KindVoteBarrier
	KindVoteBarrierReply
	_
	KindVotesGet
	KindVotesReply
	KindReceiptsGet
	KindReceiptsPage
	KindTrustedTime
	KindWipeCheck
	KindWipeCheckReply
	KindMissingDots
	KindMissingDotsReply
	KindVersionsPut
	KindReceiptsPut
	KindModuleFetch
	KindHistoryBatch
	KindHistoryBatchReply
	KindBacklog
	KindBacklogReply
	KindReceiptsCheck
	KindReceiptsCheckReply
	KindUsage
	KindUsageReply
	KindReleaseMany
	KindMissedReceipts
	KindMoveProgress
	KindMoveProgressReply
	KindRuns
	KindRunsReply
	KindFenceGet
	KindFenceReply
	KindComplaint
	KindQueueNotice
	KindUnmerged
	KindUnmergedReply
	KindSuccessors
	KindPropose
	KindProposeReply
	KindPauseWrites
	KindRoots
	KindRootsReply
	KindCheckWrite
)

// kindInfo describes a message type.
type kindInfo struct {
	name string
	// reply is 0 unless the message is a request.
	reply Kind
	// bulk chooses the connection of a request. A reply has neverBulk, because it returns on the
	// connection of its request.
	bulk   bulkRule
	decode func(*Decoder) Message
}

var kinds = [...]kindInfo{
	KindPing:               {"ping", KindAck, neverBulk, func(d *Decoder) Message { return &Ping{} }},
	KindAck:                {"ack", 0, neverBulk, func(d *Decoder) Message { return &Ack{} }},
	KindFailure:            {"failure", 0, neverBulk, func(d *Decoder) Message { return d.failure() }},
	KindRead:               {"read", KindReadReply, neverBulk, func(d *Decoder) Message { return d.read() }},
	KindReadReply:          {"read-reply", 0, neverBulk, func(d *Decoder) Message { return d.readReply() }},
	KindApply:              {"apply", KindAck, bulkIfLarge, func(d *Decoder) Message { return d.apply() }},
	KindInspect:            {"inspect", KindInspectReply, neverBulk, func(d *Decoder) Message { return &Inspect{Target: d.target()} }},
	KindInspectReply:       {"inspect-reply", 0, neverBulk, func(d *Decoder) Message { return d.inspectReply() }},
	KindMetaSync:           {"meta-sync", KindMetaSyncReply, alwaysBulk, func(d *Decoder) Message { return d.metaSync() }},
	KindMetaSyncReply:      {"meta-sync-reply", 0, neverBulk, func(d *Decoder) Message { return (*MetaSyncReply)(d.metaSync()) }},
	KindModuleGet:          {"module-get", KindModuleReply, alwaysBulk, func(d *Decoder) Message { return d.moduleGet() }},
	KindModuleReply:        {"module-reply", 0, neverBulk, func(d *Decoder) Message { return &ModuleReply{Found: d.Flags(1) != 0, Module: d.Blob()} }},
	KindModulePut:          {"module-put", KindAck, alwaysBulk, func(d *Decoder) Message { return &ModulePut{Module: d.Blob(), Config: d.Blob()} }},
	KindTreeCompare:        {"tree-compare", KindTreeCompareReply, neverBulk, func(d *Decoder) Message { return d.treeCompare() }},
	KindTreeCompareReply:   {"tree-compare-reply", 0, neverBulk, func(d *Decoder) Message { return d.treeCompareReply() }},
	KindTreeDigests:        {"tree-digests", KindTreeDigestsReply, neverBulk, func(d *Decoder) Message { return d.treeDigests() }},
	KindTreeDigestsReply:   {"tree-digests-reply", 0, neverBulk, func(d *Decoder) Message { return d.treeDigestsReply() }},
	KindTreeKeys:           {"tree-keys", KindTreeKeysReply, alwaysBulk, func(d *Decoder) Message { return d.treeKeys() }},
	KindTreeKeysReply:      {"tree-keys-reply", 0, neverBulk, func(d *Decoder) Message { return d.treeKeysReply() }},
	KindObjectsGet:         {"objects-get", KindObjectsReply, alwaysBulk, func(d *Decoder) Message { return d.objectsGet() }},
	KindObjectsReply:       {"objects-reply", 0, neverBulk, func(d *Decoder) Message { return d.objectsReply() }},
	KindObjectsPut:         {"objects-put", KindAck, alwaysBulk, func(d *Decoder) Message { return d.objectsPut(false) }},
	KindSettleBarrier:      {"settle-barrier", KindSettleBarrierReply, neverBulk, func(d *Decoder) Message { return &SettleBarrier{} }},
	KindSettleBarrierReply: {"settle-barrier-reply", 0, neverBulk, func(d *Decoder) Message { return &SettleBarrierReply{d.Uvarint()} }},
	KindSettleFence:        {"settle-fence", KindSettleFenceReply, neverBulk, func(d *Decoder) Message { return d.settleFence() }},
	KindSettleFenceReply:   {"settle-fence-reply", 0, neverBulk, func(d *Decoder) Message { return d.settleFenceReply() }},
	KindSettleCheck:        {"settle-check", KindSettleCheckReply, neverBulk, func(d *Decoder) Message { return d.settleCheck() }},
	KindSettleCheckReply:   {"settle-check-reply", 0, neverBulk, func(d *Decoder) Message { return d.settleCheckReply() }},
	KindSettleApply:        {"settle-apply", KindSettleApplyReply, alwaysBulk, func(d *Decoder) Message { return d.settleApply() }},
	KindSettleApplyReply:   {"settle-apply-reply", 0, neverBulk, func(d *Decoder) Message { return &SettleApplyReply{d.Uvarint()} }},
	KindClaim:              {"claim", KindAck, neverBulk, func(d *Decoder) Message { return &Claim{d.Uvarint()} }},
	KindResolverAct:        {"resolver-act", KindResolverActReply, neverBulk, func(d *Decoder) Message { return d.resolverAct() }},
	KindResolverActReply:   {"resolver-act-reply", 0, neverBulk, func(d *Decoder) Message { return &ResolverActReply{Done: d.Flags(1) != 0, Report: d.Blob()} }},
	KindMoveState:          {"move-state", KindMoveStateReply, neverBulk, func(d *Decoder) Message { return d.moveState() }},
	KindMoveStateReply:     {"move-state-reply", 0, neverBulk, func(d *Decoder) Message { return d.moveStateReply() }},
	KindHealth:             {"health", KindHealthReply, neverBulk, func(d *Decoder) Message { return &Health{} }},
	KindHealthReply:        {"health-reply", 0, neverBulk, func(d *Decoder) Message { return &HealthReply{d.Blob()} }},
	KindPasts:              {"pasts", KindPastsReply, neverBulk, func(d *Decoder) Message { return &Pasts{d.target()} }},
	KindPastsReply:         {"pasts-reply", 0, neverBulk, func(d *Decoder) Message { return &PastsReply{d.Blob()} }},
	KindCensus:             {"census", KindCensusReply, neverBulk, func(d *Decoder) Message { return &Census{} }},
	KindCensusReply:        {"census-reply", 0, neverBulk, func(d *Decoder) Message { return &CensusReply{d.Blob()} }},
	KindObjectsKeep:        {"objects-keep", KindAck, alwaysBulk, func(d *Decoder) Message { return d.objectsPut(true) }},
	KindClock:              {"clock", KindClockReply, neverBulk, func(d *Decoder) Message { return &Clock{} }},
	KindClockReply:         {"clock-reply", 0, neverBulk, func(d *Decoder) Message { return d.clockReply() }},
	KindKeys:               {"keys", KindKeysReply, alwaysBulk, func(d *Decoder) Message { return d.keysRequest() }},
	KindKeysReply:          {"keys-reply", 0, neverBulk, func(d *Decoder) Message { return d.keysReply() }},
	KindChange:             {"change", KindChangeReply, bulkIfLarge, func(d *Decoder) Message { return d.change() }},
	KindChangeReply:        {"change-reply", 0, neverBulk, func(d *Decoder) Message { return d.changeReply() }},
	KindCheckpoint:         {"checkpoint", KindChangeReply, neverBulk, func(d *Decoder) Message { return &Checkpoint{d.target(), d.dots()} }},
	KindHistory:            {"history", KindHistoryReply, alwaysBulk, func(d *Decoder) Message { return d.history() }},
	KindHistoryReply:       {"history-reply", 0, neverBulk, func(d *Decoder) Message { return d.historyReply() }},
	KindSurvey:             {"survey", KindSurveyReply, neverBulk, func(d *Decoder) Message { return &Survey{d.String()} }},
	KindSurveyReply:        {"survey-reply", 0, neverBulk, func(d *Decoder) Message { return d.surveyReply() }},
	KindReadMany:           {"read-many", KindReadManyReply, alwaysBulk, func(d *Decoder) Message { return d.readMany() }},
	KindReadManyReply:      {"read-many-reply", 0, neverBulk, func(d *Decoder) Message { return d.readManyReply() }},
	KindMint:               {"mint", KindMintReply, alwaysBulk, func(d *Decoder) Message { return d.mint() }},
	KindMintReply:          {"mint-reply", 0, neverBulk, func(d *Decoder) Message { return d.mintReply() }},
	KindBackupRead:         {"backup-read", KindBackupPage, alwaysBulk, func(d *Decoder) Message { return d.backupRead() }},
	KindBackupPage:         {"backup-page", 0, neverBulk, func(d *Decoder) Message { return d.backupPage() }},
	KindRestoreCheck:       {"restore-check", KindAck, neverBulk, func(d *Decoder) Message { return &RestoreCheck{d.Uint64(), d.String()} }},
	KindPoll:               {"poll", KindPollReply, neverBulk, func(d *Decoder) Message { return d.poll() }},
	KindPollReply:          {"poll-reply", 0, neverBulk, func(d *Decoder) Message { return d.pollReply() }},
	KindReceipts:           {"receipts", KindReceiptsReply, neverBulk, func(d *Decoder) Message { return d.receiptsRequest() }},
	KindReceiptsReply:      {"receipts-reply", 0, neverBulk, func(d *Decoder) Message { return d.receiptsReply() }},
	KindPrepare:            {"prepare", KindVote, neverBulk, func(d *Decoder) Message { return d.prepare() }},
	KindAccept:             {"accept", KindVote, bulkIfLarge, func(d *Decoder) Message { return d.accept() }},
	KindVote:               {"vote", 0, neverBulk, func(d *Decoder) Message { return d.vote() }},
	KindRelease:            {"release", KindAck, neverBulk, func(d *Decoder) Message { return d.release() }},
	KindComplete:           {"complete", KindAck, neverBulk, func(d *Decoder) Message { return &Complete{d.target()} }},
	KindVoteBarrier:        {"vote-barrier", KindVoteBarrierReply, neverBulk, func(*Decoder) Message { return &VoteBarrier{} }},
	KindVoteBarrierReply:   {"vote-barrier-reply", 0, neverBulk, func(d *Decoder) Message { return d.voteBarrierReply() }},
	KindVotesGet:           {"votes-get", KindVotesReply, alwaysBulk, func(d *Decoder) Message { return &VotesGet{d.String(), d.voteKey()} }},
	KindVotesReply:         {"votes-reply", 0, neverBulk, func(d *Decoder) Message { return d.votesReply() }},
	KindReceiptsGet:        {"receipts-get", KindReceiptsPage, alwaysBulk, func(d *Decoder) Message { return &ReceiptsGet{ring.Partition(d.Uint32()), d.Key()} }},
	KindReceiptsPage:       {"receipts-page", 0, neverBulk, func(d *Decoder) Message { return d.receiptsPage() }},
	KindTrustedTime:        {"trusted-time", KindClockReply, neverBulk, func(*Decoder) Message { return &TrustedTime{} }},

	KindWipeCheck:         {"wipe-check", KindWipeCheckReply, neverBulk, func(d *Decoder) Message { return &WipeCheck{d.String()} }},
	KindWipeCheckReply:    {"wipe-check-reply", 0, neverBulk, func(d *Decoder) Message { return d.wipeCheckReply() }},
	KindMissingDots:       {"missing-dots", KindMissingDotsReply, alwaysBulk, func(d *Decoder) Message { return &MissingDots{d.tree(), d.Key()} }},
	KindMissingDotsReply:  {"missing-dots-reply", 0, neverBulk, func(d *Decoder) Message { return d.missingDotsReply() }},
	KindVersionsPut:       {"versions-put", KindAck, alwaysBulk, func(d *Decoder) Message { return &VersionsPut{d.target(), d.blobs()} }},
	KindReceiptsPut:       {"receipts-put", KindAck, alwaysBulk, func(d *Decoder) Message { return d.receiptsPut() }},
	KindModuleFetch:       {"module-fetch", KindAck, neverBulk, func(d *Decoder) Message { return d.moduleFetch() }},
	KindHistoryBatch:      {"history-batch", KindHistoryBatchReply, alwaysBulk, func(d *Decoder) Message { return d.historyBatch() }},
	KindHistoryBatchReply: {"history-batch-reply", 0, neverBulk, func(d *Decoder) Message { return d.historyBatchReply() }},
	KindBacklog:           {"backlog", KindBacklogReply, neverBulk, func(*Decoder) Message { return &Backlog{} }},
	KindBacklogReply:      {"backlog-reply", 0, neverBulk, func(d *Decoder) Message { return d.backlogReply() }},

	KindReceiptsCheck:      {"receipts-check", KindReceiptsCheckReply, bulkIfLarge, func(d *Decoder) Message { return d.receiptsCheck() }},
	KindReceiptsCheckReply: {"receipts-check-reply", 0, neverBulk, func(d *Decoder) Message { return d.receiptsCheckReply() }},
	KindUsage:              {"usage", KindUsageReply, alwaysBulk, func(d *Decoder) Message { return &Usage{} }},
	KindUsageReply:         {"usage-reply", 0, neverBulk, func(d *Decoder) Message { return &UsageReply{d.Blob()} }},
	KindReleaseMany:        {"release-many", KindAck, neverBulk, func(d *Decoder) Message { return d.releaseMany() }},
	KindMissedReceipts:     {"missed-receipts", KindReceiptsPage, alwaysBulk, func(d *Decoder) Message { return d.missedReceipts() }},
	KindMoveProgress:       {"move-progress", KindMoveProgressReply, neverBulk, func(*Decoder) Message { return &MoveProgress{} }},
	KindMoveProgressReply:  {"move-progress-reply", 0, neverBulk, func(d *Decoder) Message { return d.moveProgressReply() }},
	KindRuns:               {"runs", KindRunsReply, alwaysBulk, func(d *Decoder) Message { return d.runs() }},
	KindRunsReply:          {"runs-reply", 0, neverBulk, func(d *Decoder) Message { return d.runsReply() }},
	KindFenceGet:           {"fence-get", KindFenceReply, neverBulk, func(*Decoder) Message { return &FenceGet{} }},
	KindFenceReply:         {"fence-reply", 0, neverBulk, func(d *Decoder) Message { return &FenceReply{d.Uvarint()} }},
	KindComplaint:          {"complaint", KindAck, neverBulk, func(d *Decoder) Message { return &Complaint{d.Uvarint()} }},
	KindQueueNotice:        {"queue-notice", KindAck, neverBulk, func(d *Decoder) Message { return &QueueNotice{d.Flags(1) != 0} }},
	KindUnmerged:           {"unmerged", KindUnmergedReply, alwaysBulk, func(d *Decoder) Message { return &Unmerged{d.String()} }},
	KindUnmergedReply:      {"unmerged-reply", 0, neverBulk, func(d *Decoder) Message { return d.unmergedReply() }},

	KindSuccessors: {"successors", KindAck, alwaysBulk, func(d *Decoder) Message { return d.successors() }},

	KindPropose:      {"propose", KindProposeReply, bulkIfLarge, func(d *Decoder) Message { return d.propose() }},
	KindProposeReply: {"propose-reply", 0, neverBulk, func(d *Decoder) Message { return d.proposeReply() }},

	KindPauseWrites: {"pause-writes", KindAck, neverBulk, func(d *Decoder) Message { return d.pauseWrites() }},
	KindRoots:       {"roots", KindRootsReply, neverBulk, func(d *Decoder) Message { return &Roots{d.Uint64()} }},
	KindRootsReply:  {"roots-reply", 0, neverBulk, func(d *Decoder) Message { return d.rootsReply() }},
	KindCheckWrite:  {"check-write", KindAck, bulkIfLarge, func(d *Decoder) Message { return d.checkWrite() }},
}

func (k Kind) info() kindInfo {
	if int(k) < len(kinds) {
		return kinds[k]
	}
	return kindInfo{}
}

// String returns the name of the message.
func (k Kind) String() string {
	if name := k.info().name; name != "" {
		return name
	}
	return fmt.Sprintf("kind-%d", uint8(k))
}

// Reply returns the kind of the reply to k, or 0 if k is not a request. Any request may also be
// answered with KindFailure.
func (k Kind) Reply() Kind { return k.info().reply }

// Kinds returns all kinds of messages.
func Kinds() (all []Kind) {
	for k := range kinds {
		if kinds[k].decode != nil {
			all = append(all, Kind(k))
		}
	}
	return all
}

// Empty returns a message of kind k without content. k must be one of Kinds.
func (k Kind) Empty() Message {
	// A decoder that has already failed returns zero values, and formats no error.
	return k.info().decode(&Decoder{err: ErrMalformed})
}

// Decode decodes a payload. It is safe on arbitrary input, and errors wrap ErrMalformed. Byte
// slices in the result alias b, and are nil if empty.
func Decode(kind Kind, b []byte) (Message, error) {
	d := NewDecoder(b)
	var m Message
	if decode := kind.info().decode; decode != nil {
		m = decode(d)
	} else {
		d.Fail("unknown kind")
	}
	if err := d.End(); err != nil {
		return nil, fmt.Errorf("%s: %w", kind, err)
	}
	return m, nil
}
