package causal

// LatestDeadline returns the deadline of a merge of o's values: the latest of theirs, or 0 if one
// of them does not expire.
func (o Object) LatestDeadline() (expiresMs uint64) {
	for _, v := range o.Versions {
		switch {
		case v.Deleted:
		case v.ExpiresMs == 0:
			return 0
		default:
			expiresMs = max(expiresMs, v.ExpiresMs)
		}
	}
	return expiresMs
}
