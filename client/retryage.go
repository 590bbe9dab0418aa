package client

// Nodes remember the attempts of a write for a limited time. A retry states its age, so that a node can refuse
// one that it might no longer recognize.

import (
	"errors"
	"maps"
	"net/http"
	"strconv"
	"time"

	"dynamo/node/problem"
)

// HeaderRetryAge has the whole seconds since the first attempt of a write.
const HeaderRetryAge = "X-Dynamo-Retry-Age"

// finalRefusalAge is the age from which the refusal of an undecided write is final. Before that, the first
// attempt may still be running, and the next retry may find it.
const finalRefusalAge = time.Minute

// IsRetryTooLate reports whether the cluster can no longer tell if a write was stored. The error is final: read
// the key to decide whether to make the change again. MaybeStored is true for it.
//
// The client also reports it if the context of an undecided write has expired, or if its retry is refused with 4xx a
// minute or more after the first attempt, because further retries would get the same. An outage never causes that.
func IsRetryTooLate(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == string(problem.RetryTooLate)
}

// age uses the wall clock, because the monotonic one can stand still while a machine sleeps.
func (r Request) age() time.Duration {
	return max(time.Since(r.firstAttempt.Round(0)), 0)
}

// withRetryAge returns the request for an attempt that starts now.
func (r Request) withRetryAge() Request {
	if r.firstAttempt.IsZero() {
		return r
	}
	header := http.Header{}
	maps.Copy(header, r.Header) // an earlier attempt may still be reading it
	header.Set(HeaderRetryAge, strconv.FormatInt(int64(r.age()/time.Second), 10))
	r.Header = header
	return r
}

// asTooLate returns the final error for a write that no further retry can decide, or nil. isUndecided reports
// that an earlier call has ended with an *UndecidedError.
func (r Request) asTooLate(err error, isUndecided bool) error {
	if IsRetryTooLate(err) {
		return err
	}
	e, responded := errors.AsType[*Error](err)
	if !responded || e.isVoted || r.firstAttempt.IsZero() {
		return nil
	}
	hasExpired := e.Code == string(problem.BadContext)
	staysRefused := isUndecided && e.refusesRequest() && r.age() >= finalRefusalAge
	if !hasExpired && !staysRefused {
		return nil
	}
	return &Error{
		Status:      http.StatusConflict,
		Code:        string(problem.RetryTooLate),
		Detail:      "an earlier attempt may have been stored, so read the key; the retry was refused with " + e.Error(),
		MaybeStored: true,
		RequestID:   e.RequestID,
	}
}

// refusesRequest reports whether a node has refused the request itself, and not its token or its timing.
func (e *Error) refusesRequest() bool {
	switch e.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusRequestTimeout, http.StatusTooManyRequests:
		return false
	}
	return e.Code != "" && e.Status/100 == 4
}
