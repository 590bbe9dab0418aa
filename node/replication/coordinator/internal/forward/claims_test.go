package forward

import (
	"testing"
	"time"

	"dynamo/node/problem"
)

// Only one node may apply a forwarded write, regardless of the order of claims.
func TestClaimIsGrantedOnce(t *testing.T) {
	var c Claims
	c.init(time.Unix(1, 0))
	id := c.Begin()
	if c.Holder(id) != "" || !c.Take(id, "n1") || c.Take(id, "n2") || c.Take(id, "n1") || c.Holder(id) != "n1" {
		t.Fatal("the claim must be granted once, to the first node")
	}
	c.Release(id, "n2")
	if c.Take(id, "n2") {
		t.Fatal("a node that does not hold the claim released it")
	}
	c.Release(id, "n1") // as if its disk were full
	if c.deny(id, "n3") || c.Take(id, "n3") {
		t.Fatal("an excluded node took the claim")
	}
	if !c.Take(id, "n2") || !c.deny(id, "n2") {
		t.Fatal("excluding the claim holder must report that it may have stored the write")
	}
	c.End(id)
	if c.Take(id, "n4") {
		t.Fatal("a claim was granted after the request ended")
	}
	if next := c.Begin(); next == id || !c.Take(next, "n4") {
		t.Fatal("the next claim is not free")
	}
}

// An abandoned node cannot take the claim later, even if it is free. A node that already holds the
// claim cannot be abandoned.
func TestAbandonedNodesCannotClaim(t *testing.T) {
	var c Claims
	c.init(time.Unix(1, 0))
	id := c.Begin()
	if !c.DenyIfUnclaimed(id, []string{"n1", "n2"}) || !c.Take(id, "n3") {
		t.Fatal("another node could not take the claim")
	}
	c.Release(id, "n3")
	if c.Take(id, "n1") || c.Take(id, "n2") {
		t.Fatal("an abandoned node took the claim")
	}
	if late := c.Begin(); !c.Take(late, "n1") || c.DenyIfUnclaimed(late, []string{"n1", "n2"}) {
		t.Fatal("the claim holder was abandoned")
	}
}

func TestClaimsDoNotSurviveRestart(t *testing.T) {
	var before, after Claims
	before.init(time.Unix(1, 0))
	after.init(time.Unix(2, 0))
	old := before.Begin()
	for range 100 {
		after.Begin()
	}
	if after.Take(old, "n1") {
		t.Fatal("a claim from before the restart was granted")
	}
}

// Once a node has claimed a write, a failed precondition on another node is not the result: that
// node may have seen the write itself.
func TestOnlyClaimHolderDecidesResult(t *testing.T) {
	fw := &Forwarder{}
	fw.Claims.init(time.Unix(1, 0))
	id := fw.Claims.Begin()
	f := &Call{Via: fw, ClaimID: id}
	failed := &problem.Error{Code: problem.PreconditionFailed}
	if !fw.Claims.Take(id, "n1") {
		t.Fatal("the claim is not free")
	}
	if err := f.handleError("n2", failed); err != nil {
		t.Fatalf("error from n2 while n1 holds the claim: got %v, want it ignored", err)
	}
	fw.Claims.Release(id, "n1")
	if fw.Claims.Take(id, "n2") {
		t.Fatal("a node took the claim after it had responded")
	}
	if err := f.handleError("n3", failed); err == nil {
		t.Fatal("an error was ignored although no node holds the claim")
	}
}
