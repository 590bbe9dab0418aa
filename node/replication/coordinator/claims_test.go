package coordinator

import (
	"testing"
	"time"

	"dynamo/node/problem"
)

// Only one node may apply a forwarded write, regardless of the order of claims.
func TestClaimIsGrantedOnce(t *testing.T) {
	var c claims
	c.init(time.Unix(1, 0))
	id := c.begin()
	if c.holder(id) != "" || !c.take(id, "n1") || c.take(id, "n2") || c.take(id, "n1") || c.holder(id) != "n1" {
		t.Fatal("the claim must be granted once, to the first node")
	}
	c.release(id, "n2")
	if c.take(id, "n2") {
		t.Fatal("a node that does not hold the claim released it")
	}
	c.release(id, "n1") // as if its disk were full
	if c.deny(id, "n3") || c.take(id, "n3") {
		t.Fatal("an excluded node took the claim")
	}
	if !c.take(id, "n2") || !c.deny(id, "n2") {
		t.Fatal("excluding the claim holder must report that it may have stored the write")
	}
	c.end(id)
	if c.take(id, "n4") {
		t.Fatal("a claim was granted after the request ended")
	}
	if next := c.begin(); next == id || !c.take(next, "n4") {
		t.Fatal("the next claim is not free")
	}
}

// An abandoned node cannot take the claim later, even if it is free. A node that already holds the
// claim cannot be abandoned.
func TestAbandonedNodesCannotClaim(t *testing.T) {
	var c claims
	c.init(time.Unix(1, 0))
	id := c.begin()
	if !c.denyIfUnclaimed(id, []string{"n1", "n2"}) || !c.take(id, "n3") {
		t.Fatal("another node could not take the claim")
	}
	c.release(id, "n3")
	if c.take(id, "n1") || c.take(id, "n2") {
		t.Fatal("an abandoned node took the claim")
	}
	if late := c.begin(); !c.take(late, "n1") || c.denyIfUnclaimed(late, []string{"n1", "n2"}) {
		t.Fatal("the claim holder was abandoned")
	}
}

func TestClaimsDoNotSurviveRestart(t *testing.T) {
	var before, after claims
	before.init(time.Unix(1, 0))
	after.init(time.Unix(2, 0))
	old := before.begin()
	for range 100 {
		after.begin()
	}
	if after.take(old, "n1") {
		t.Fatal("a claim from before the restart was granted")
	}
}

// Once a node has claimed a write, a failed precondition on another node is not the result: that
// node may have seen the write itself.
func TestOnlyClaimHolderDecidesResult(t *testing.T) {
	c := &Coordinator{}
	c.claims.init(time.Unix(1, 0))
	id := c.claims.begin()
	f := &forwarder{c: c, claimID: id}
	failed := &problem.Error{Code: problem.PreconditionFailed}
	if !c.claims.take(id, "n1") {
		t.Fatal("the claim is not free")
	}
	if err := f.handleError("n2", failed); err != nil {
		t.Fatalf("error from n2 while n1 holds the claim: got %v, want it ignored", err)
	}
	c.claims.release(id, "n1")
	if c.claims.take(id, "n2") {
		t.Fatal("a node took the claim after it had responded")
	}
	if err := f.handleError("n3", failed); err == nil {
		t.Fatal("an error was ignored although no node holds the claim")
	}
}
