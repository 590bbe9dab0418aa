package quorum

import (
	"errors"
	"fmt"
	"strings"

	"dynamo/node/problem"
)

// ErrRecovering is the failure of a node whose reply does not count, because its disk is new.
var ErrRecovering = errors.New("its new disk is still being filled, so its answer does not count toward the quorum yet")

// ErrTooFew is the cause of a missed quorum if some replicas have answered, so that a smaller one would be met.
var ErrTooFew = errors.New("too few replicas answered")

// Unmet returns the error of a request that has missed its quorum, with the counts and the error of each node.
func Unmet(request string, have, need int, failures []Failure) *problem.Error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s needs %d replicas, %d answered", request, need, have)
	separator := "; "
	for _, f := range failures {
		fmt.Fprintf(&b, "%s%s: %v", separator, f.Node, f.Err)
		separator = ", "
	}
	e := &problem.Error{Code: problem.QuorumUnmet, Detail: b.String(), Retryable: true}
	if 0 < have && have < need {
		e.Err = ErrTooFew
	}
	return e
}
