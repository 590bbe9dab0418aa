package plan

// Weather is the former name of LossyNetwork.
//
// Deprecated: Use [LossyNetwork].
const Weather = LossyNetwork

// Late is the former name of LateBoot.
//
// Deprecated: Use [LateBoot].
const Late = LateBoot

// Away is the former name of LongOutage.
//
// Deprecated: Use [LongOutage].
const Away = LongOutage

// StaysOpen is the former name of MayLeakStore.
//
// Deprecated: Use [Plan.MayLeakStore].
func (p Plan) StaysOpen() bool { return p.MayLeakStore() }

// Outvoted is the former name of MajorityClocksCorrect.
//
// Deprecated: Use [Plan.MajorityClocksCorrect].
func (p Plan) Outvoted() bool { return p.MajorityClocksCorrect() }
