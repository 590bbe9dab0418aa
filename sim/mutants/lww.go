package mutants

import "dynamo/sim/history"

// lwwContexts returns a mutant for each rule by which a context is a condition under lww.
func lwwContexts() []Mutant {
	return []Mutant{
		drilled("lww-stale-write", "lww-context-unchecked", "a write drops what its context has not seen", history.NotLost,
			before(steps+"queue.Queues.checkUnchanged", "", "return nil")),
		drilled("lww-stale-write", "lww-condition-not-forwarded", "a forwarded write loses the condition of its context", history.NotLost,
			before(steps+"accept.Gate.AcceptForwarded", "", "m.IfUnchanged = false")),
		drilled("put-after-expiry-lww", "lww-expiry-is-no-change", "a context from before the deadline brings the value back", history.NotLost,
			before(steps+"queue.Queues.checkUnchanged", "", "isPut = false")),
		drilled("put-after-expiry", "expired-put-is-stored", "a put is stored although its value has expired", history.NotLost,
			before(steps+"accept.refusesIfExpired", "", "return false")),
		drilled("retry-after-expiry", "expired-retry-is-refused", "a retry is refused because its value has expired", history.NotLost,
			before(steps+"accept.refusesIfExpired", "", "r.StatesAge = false")),
		drilled("lww-retry", "lww-contexts-are-equal", "two reads of one state get the same nonce", history.NotLost,
			before(steps+"tokens.Sealer.seal", "", "if t.Unique { t.Nonce = [12]byte{} }")),
		drilled("lww-renewal", "lww-attributes-not-forwarded", "a forwarded put with another TTL is taken for a retry", history.NotLost,
			before(steps+"accept.Gate.AcceptForwarded", "", "m.AttributesHash = 0")),
		drilled("lww-retry-across-formats", "lww-old-receipt-differs", "a retry is refused if its receipt has no hash of attributes", history.NotLost,
			always(steps+"classify.Change.hasOtherAttributes", "requestHash")),
		drilled("lww-overwrite", "lww-replacement-is-refused", "the context of a replacement is a condition", history.NotLost,
			before(steps+"classify.IsContextCondition", "", "r.Replace = false")),
		drilled("lww-write-after-purge", "lww-purge-is-no-change", "a context from before a purge brings the value back", history.NotLost,
			before(steps+"queue.Queues.checkUnchanged", "", "t.Absent = true")),
	}
}
