package forward

import (
	"cmp"
	"errors"

	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/storage/store"
)

// CoordinatorLost is the error for a forwarded write with an unknown outcome.
func CoordinatorLost() *problem.Error {
	return &problem.Error{Code: problem.QuorumUnmet, Detail: "another node accepted this write and became unreachable; it may still be applied", Retryable: true, MaybeStored: true}
}

// Error means that no node has accepted a forwarded write. It collects the failures of those nodes.
type Error struct {
	// reason is the code of a refusal, or "" if no node replied.
	Reason problem.Code
	// detail is the message of the first refusal.
	detail string
	// unanswered means that some node did not reply. The client's error then has MaybeStored, although that
	// node has not claimed the write and no longer can.
	unanswered bool
	// NoQuorum is the error of a primary that has reached no quorum, or nil.
	NoQuorum error
}

// Error implements error.
func (*Error) Error() string { return "coordinator: no node took the write" }

// ClientError returns the error for the client.
func (f *Error) ClientError() *problem.Error {
	e := &problem.Error{Code: f.Reason, Retryable: true, MaybeStored: f.unanswered}
	switch f.Reason {
	case problem.DiskFull:
		e.Detail = "the disk is full, and no other node could take the write"
		e.Err = store.ErrDiskFull
	case "":
		e.Code = problem.QuorumUnmet
		e.MaybeStored = true
		e.Detail = "no primary of the key can be reached, and the write has a condition or sloppy=false"
	default:
		e.Detail = "no node can take the write now"
		if f.detail != "" {
			e.Detail += ": " + f.detail
		}
	}
	return e
}

// UnclaimedError returns the client's error for a write with a vote that no primary has claimed, and none still
// can. It has no MaybeStored, so that a client may go on without the condition, as replace does.
func UnclaimedError(err error) error {
	e := *calls.AsProblem(err)
	if f, ok := errors.AsType[*Error](err); ok {
		e = *f.ClientError()
	}
	e.MaybeStored = false
	return &e
}

// Record adds a node's refusal or connection error. It reports false for any other error, which is
// the final result of the write.
func (f *Error) Record(err error) bool {
	if code := problems.RefusalCode(err); code != "" {
		if f.Reason != problem.DiskFull { // a full disk needs an operator, so it outranks other reasons
			f.Reason = code
		}
		f.detail = cmp.Or(f.detail, calls.AsProblem(err).Detail)
		return true
	}
	if _, answered := errors.AsType[*problem.Error](err); answered {
		return false
	}
	f.unanswered = true
	return true
}

// Add merges err into f if it is a Error, and reports whether it is. Any other err, including nil, is
// the final result of the write.
func (f *Error) Add(err error) bool {
	other, ok := errors.AsType[*Error](err)
	if ok {
		if f.Reason == "" || other.Reason == problem.DiskFull { // as in record
			f.Reason = other.Reason
		}
		f.detail = cmp.Or(f.detail, other.detail)
		f.unanswered = f.unanswered || other.unanswered
	}
	return ok
}
