package wire

import "fmt"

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
	decode func(*codec) Message
}

var kinds = [...]kindInfo{
	KindPing:               {"ping", KindAck, neverBulk, noPayload[Ping]},
	KindAck:                {"ack", 0, neverBulk, noPayload[Ack]},
	KindFailure:            {"failure", 0, neverBulk, decode[Failure]},
	KindRead:               {"read", KindReadReply, neverBulk, decode[Read]},
	KindReadReply:          {"read-reply", 0, neverBulk, decode[ReadReply]},
	KindApply:              {"apply", KindAck, bulkIfLarge, decode[Apply]},
	KindInspect:            {"inspect", KindInspectReply, neverBulk, decode[Inspect]},
	KindInspectReply:       {"inspect-reply", 0, neverBulk, decode[InspectReply]},
	KindMetaSync:           {"meta-sync", KindMetaSyncReply, alwaysBulk, decode[MetaSync]},
	KindMetaSyncReply:      {"meta-sync-reply", 0, neverBulk, decode[MetaSyncReply]},
	KindModuleGet:          {"module-get", KindModuleReply, alwaysBulk, decode[ModuleGet]},
	KindModuleReply:        {"module-reply", 0, neverBulk, decode[ModuleReply]},
	KindModulePut:          {"module-put", KindAck, alwaysBulk, decode[ModulePut]},
	KindTreeCompare:        {"tree-compare", KindTreeCompareReply, neverBulk, decode[TreeCompare]},
	KindTreeCompareReply:   {"tree-compare-reply", 0, neverBulk, decode[TreeCompareReply]},
	KindTreeDigests:        {"tree-digests", KindTreeDigestsReply, neverBulk, decode[TreeDigests]},
	KindTreeDigestsReply:   {"tree-digests-reply", 0, neverBulk, decode[TreeDigestsReply]},
	KindTreeKeys:           {"tree-keys", KindTreeKeysReply, alwaysBulk, decode[TreeKeys]},
	KindTreeKeysReply:      {"tree-keys-reply", 0, neverBulk, decode[TreeKeysReply]},
	KindObjectsGet:         {"objects-get", KindObjectsReply, alwaysBulk, decode[ObjectsGet]},
	KindObjectsReply:       {"objects-reply", 0, neverBulk, decode[ObjectsReply]},
	KindObjectsPut:         {"objects-put", KindAck, alwaysBulk, decode[ObjectsPut]},
	KindSettleBarrier:      {"settle-barrier", KindSettleBarrierReply, neverBulk, noPayload[SettleBarrier]},
	KindSettleBarrierReply: {"settle-barrier-reply", 0, neverBulk, decode[SettleBarrierReply]},
	KindSettleFence:        {"settle-fence", KindSettleFenceReply, neverBulk, decode[SettleFence]},
	KindSettleFenceReply:   {"settle-fence-reply", 0, neverBulk, decode[SettleFenceReply]},
	KindSettleCheck:        {"settle-check", KindSettleCheckReply, neverBulk, decode[SettleCheck]},
	KindSettleCheckReply:   {"settle-check-reply", 0, neverBulk, decode[SettleCheckReply]},
	KindSettleApply:        {"settle-apply", KindSettleApplyReply, alwaysBulk, decode[SettleApply]},
	KindSettleApplyReply:   {"settle-apply-reply", 0, neverBulk, decode[SettleApplyReply]},
	KindClaim:              {"claim", KindAck, neverBulk, decode[Claim]},
	KindResolverAct:        {"resolver-act", KindResolverActReply, neverBulk, decode[ResolverAct]},
	KindResolverActReply:   {"resolver-act-reply", 0, neverBulk, decode[ResolverActReply]},
	KindMoveState:          {"move-state", KindMoveStateReply, neverBulk, decode[MoveState]},
	KindMoveStateReply:     {"move-state-reply", 0, neverBulk, decode[MoveStateReply]},
	KindHealth:             {"health", KindHealthReply, neverBulk, noPayload[Health]},
	KindHealthReply:        {"health-reply", 0, neverBulk, decode[HealthReply]},
	KindPasts:              {"pasts", KindPastsReply, neverBulk, decode[Pasts]},
	KindPastsReply:         {"pasts-reply", 0, neverBulk, decode[PastsReply]},
	KindCensus:             {"census", KindCensusReply, neverBulk, noPayload[Census]},
	KindCensusReply:        {"census-reply", 0, neverBulk, decode[CensusReply]},
	KindObjectsKeep:        {"objects-keep", KindAck, alwaysBulk, decodeObjectsKeep},
	KindClock:              {"clock", KindClockReply, neverBulk, noPayload[Clock]},
	KindClockReply:         {"clock-reply", 0, neverBulk, decode[ClockReply]},
	KindKeys:               {"keys", KindKeysReply, alwaysBulk, decode[Keys]},
	KindKeysReply:          {"keys-reply", 0, neverBulk, decode[KeysReply]},
	KindChange:             {"change", KindChangeReply, bulkIfLarge, decode[Change]},
	KindChangeReply:        {"change-reply", 0, neverBulk, decode[ChangeReply]},
	KindCheckpoint:         {"checkpoint", KindChangeReply, neverBulk, decode[Checkpoint]},
	KindHistory:            {"history", KindHistoryReply, alwaysBulk, decode[History]},
	KindHistoryReply:       {"history-reply", 0, neverBulk, decode[HistoryReply]},
	KindSurvey:             {"survey", KindSurveyReply, neverBulk, decode[Survey]},
	KindSurveyReply:        {"survey-reply", 0, neverBulk, decode[SurveyReply]},
	KindReadMany:           {"read-many", KindReadManyReply, alwaysBulk, decode[ReadMany]},
	KindReadManyReply:      {"read-many-reply", 0, neverBulk, decode[ReadManyReply]},
	KindMint:               {"mint", KindMintReply, alwaysBulk, decode[Mint]},
	KindMintReply:          {"mint-reply", 0, neverBulk, decode[MintReply]},
	KindBackupRead:         {"backup-read", KindBackupPage, alwaysBulk, decode[BackupRead]},
	KindBackupPage:         {"backup-page", 0, neverBulk, decode[BackupPage]},
	KindRestoreCheck:       {"restore-check", KindAck, neverBulk, decode[RestoreCheck]},
	KindPoll:               {"poll", KindPollReply, neverBulk, decode[Poll]},
	KindPollReply:          {"poll-reply", 0, neverBulk, decode[PollReply]},
	KindReceipts:           {"receipts", KindReceiptsReply, neverBulk, decode[Receipts]},
	KindReceiptsReply:      {"receipts-reply", 0, neverBulk, decode[ReceiptsReply]},
	KindPrepare:            {"prepare", KindVote, neverBulk, decode[Prepare]},
	KindAccept:             {"accept", KindVote, bulkIfLarge, decode[Accept]},
	KindVote:               {"vote", 0, neverBulk, decode[Vote]},
	KindRelease:            {"release", KindAck, neverBulk, decode[Release]},
	KindComplete:           {"complete", KindAck, neverBulk, decode[Complete]},
	KindVoteBarrier:        {"vote-barrier", KindVoteBarrierReply, neverBulk, noPayload[VoteBarrier]},
	KindVoteBarrierReply:   {"vote-barrier-reply", 0, neverBulk, decode[VoteBarrierReply]},
	KindVotesGet:           {"votes-get", KindVotesReply, alwaysBulk, decode[VotesGet]},
	KindVotesReply:         {"votes-reply", 0, neverBulk, decode[VotesReply]},
	KindReceiptsGet:        {"receipts-get", KindReceiptsPage, alwaysBulk, decode[ReceiptsGet]},
	KindReceiptsPage:       {"receipts-page", 0, neverBulk, decode[ReceiptsPage]},
	KindTrustedTime:        {"trusted-time", KindClockReply, neverBulk, noPayload[TrustedTime]},
	KindWipeCheck:          {"wipe-check", KindWipeCheckReply, neverBulk, decode[WipeCheck]},
	KindWipeCheckReply:     {"wipe-check-reply", 0, neverBulk, decode[WipeCheckReply]},
	KindMissingDots:        {"missing-dots", KindMissingDotsReply, alwaysBulk, decode[MissingDots]},
	KindMissingDotsReply:   {"missing-dots-reply", 0, neverBulk, decode[MissingDotsReply]},
	KindVersionsPut:        {"versions-put", KindAck, alwaysBulk, decode[VersionsPut]},
	KindReceiptsPut:        {"receipts-put", KindAck, alwaysBulk, decode[ReceiptsPut]},
	KindModuleFetch:        {"module-fetch", KindAck, neverBulk, decode[ModuleFetch]},
	KindHistoryBatch:       {"history-batch", KindHistoryBatchReply, alwaysBulk, decode[HistoryBatch]},
	KindHistoryBatchReply:  {"history-batch-reply", 0, neverBulk, decode[HistoryBatchReply]},
	KindBacklog:            {"backlog", KindBacklogReply, neverBulk, noPayload[Backlog]},
	KindBacklogReply:       {"backlog-reply", 0, neverBulk, decode[BacklogReply]},
	KindReceiptsCheck:      {"receipts-check", KindReceiptsCheckReply, bulkIfLarge, decode[ReceiptsCheck]},
	KindReceiptsCheckReply: {"receipts-check-reply", 0, neverBulk, decode[ReceiptsCheckReply]},
	KindUsage:              {"usage", KindUsageReply, alwaysBulk, noPayload[Usage]},
	KindUsageReply:         {"usage-reply", 0, neverBulk, decode[UsageReply]},
	KindReleaseMany:        {"release-many", KindAck, neverBulk, decode[ReleaseMany]},
	KindMissedReceipts:     {"missed-receipts", KindReceiptsPage, alwaysBulk, decode[MissedReceipts]},
	KindMoveProgress:       {"move-progress", KindMoveProgressReply, neverBulk, noPayload[MoveProgress]},
	KindMoveProgressReply:  {"move-progress-reply", 0, neverBulk, decode[MoveProgressReply]},
	KindRuns:               {"runs", KindRunsReply, alwaysBulk, decode[Runs]},
	KindRunsReply:          {"runs-reply", 0, neverBulk, decode[RunsReply]},
	KindFenceGet:           {"fence-get", KindFenceReply, neverBulk, noPayload[FenceGet]},
	KindFenceReply:         {"fence-reply", 0, neverBulk, decode[FenceReply]},
	KindComplaint:          {"complaint", KindAck, neverBulk, decode[Complaint]},
	KindQueueNotice:        {"queue-notice", KindAck, neverBulk, decode[QueueNotice]},
	KindUnmerged:           {"unmerged", KindUnmergedReply, alwaysBulk, decode[Unmerged]},
	KindUnmergedReply:      {"unmerged-reply", 0, neverBulk, decode[UnmergedReply]},
	KindSuccessors:         {"successors", KindAck, alwaysBulk, decodeSuccessors},
	KindPropose:            {"propose", KindProposeReply, bulkIfLarge, decode[Propose]},
	KindProposeReply:       {"propose-reply", 0, neverBulk, decode[ProposeReply]},
	KindPauseWrites:        {"pause-writes", KindAck, neverBulk, decode[PauseWrites]},
	KindRoots:              {"roots", KindRootsReply, neverBulk, decode[Roots]},
	KindRootsReply:         {"roots-reply", 0, neverBulk, decode[RootsReply]},
	KindCheckWrite:         {"check-write", KindAck, bulkIfLarge, decode[CheckWrite]},
}

// decode decodes a message of type T.
func decode[T any, P interface {
	*T
	Message
	coder
}](c *codec) Message {
	m := P(new(T))
	m.code(c)
	return m
}

// noPayload decodes a message of a type T without fields.
func noPayload[T any, P interface {
	*T
	Message
}](*codec) Message {
	return P(new(T))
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
	return k.info().decode(&codec{Decoder{err: ErrMalformed}, true})
}

// Decode decodes a payload. It is safe on arbitrary input, and errors wrap ErrMalformed. Byte
// slices in the result alias b, and are nil if empty.
func Decode(kind Kind, b []byte) (Message, error) {
	c := decoding(b)
	var m Message
	if decode := kind.info().decode; decode != nil {
		m = decode(c)
	} else {
		c.Fail("unknown kind")
	}
	if err := c.End(); err != nil {
		return nil, fmt.Errorf("%s: %w", kind, err)
	}
	return m, nil
}
