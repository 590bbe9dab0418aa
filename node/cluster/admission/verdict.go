package admission

import "fmt"

// code is the kind of a verdict. Codes are part of the credentials and must not change.
type code string

// The node handles these verdicts itself.
const (
	admitted  code = ""
	notYet    code = "not_yet"    // an empty node has not chosen this peer as its source
	renew     code = "renew"      // a usable snapshot or earlier disk: take a new disk ID and recover
	startOver code = "start_over" // discard the metadata, keep the data, and adopt another cluster
	setAside  code = "set_aside"  // move the database aside and restart
)

// These verdicts quarantine the node. The verdict foreign does so only if the other cluster
// outweighs the node's own; see Controller.vote.
const (
	notMember       code = "not_member"
	removed         code = "removed"
	foreign         code = "foreign"
	wrongCluster    code = "wrong_cluster"
	clusterNotFound code = "cluster_not_found"
	twoClusters     code = "two_clusters"
	noSource        code = "no_source"
	wrongNode       code = "wrong_node"
	earlierLife     code = "earlier_life"
	stale           code = "stale"
	unverified      code = "unverified"
	duplicate       code = "duplicate"
	displaced       code = "displaced"
)

// verdict is the result of admission for one node. The zero value admits it.
type verdict struct {
	Code code `json:"code"`
	// Detail is the node, address or ID that the message names.
	Detail string `json:"detail,omitempty"`
}

// needsOperator reports whether v refuses the node until somebody intervenes.
func (v verdict) needsOperator() bool {
	switch v.Code {
	case admitted, notYet, renew, startOver, setAside:
		return false
	}
	return true
}

// message gives the reason for refusing a node and the next step.
func (v verdict) message(node string) string { return "node " + node + " " + v.predicate(node) }

// ownMessage is message as the refused node reports it.
func (v verdict) ownMessage(node string) string { return "this node " + v.predicate(node) }

// Every advice to set a database aside ends with one of these warnings.
const (
	latestWritesWarning = " (its latest writes may exist nowhere else)"
	foreignDataWarning  = " (this gives up all its data, which may exist nowhere else)"
)

// rescueAdvice is for a node that has founded a cluster on an empty disk, and has taken writes there.
const rescueAdvice = `; to keep its writes, first start it at other addresses, apart from this cluster, and run "dynamo export" there ` +
	`(see "Writes on a quarantined node" in Troubleshooting)`

func (v verdict) predicate(node string) string {
	join := fmt.Sprintf(`"dynamo cluster join %s -f FILE"`, node)
	refill := "run " + join + " to set its database aside and refill it" + latestWritesWarning
	discard := fmt.Sprintf(`run "dynamo cluster join %s -f FILE --discard-data" to set its database aside and refill it`, node) + foreignDataWarning
	switch v.Code {
	case notMember:
		return "is not a member of the cluster: add it with " + join
	case removed:
		return "was removed from the cluster: stop it, or add it again with " + join + ", which sets its database aside" + latestWritesWarning
	case foreign:
		return "has the data directory of another cluster than " + v.Detail + ": start it with the right directory, or " + discard + rescueAdvice
	case wrongCluster:
		return "has the data directory of cluster " + v.Detail + ", which does not match cluster_id: correct the directory or the setting, or " + discard
	case clusterNotFound:
		return "has an empty data directory and is waiting for cluster " + v.Detail +
			": if that lasts, start the other members, or correct cluster_id; to create a new, empty cluster, set bootstrap: true"
	case twoClusters:
		return "has an empty data directory and found two clusters, at " + v.Detail + ": correct the node with the wrong directory, or set cluster_id"
	case noSource:
		return "has an empty data directory, and its peers are quarantined: see /readyz of " + v.Detail
	case wrongNode:
		return "has the data directory of node " + v.Detail + ": start it with its own directory, or " + refill
	case earlierLife:
		return "has a data directory from before it was removed: " + refill
	case stale:
		return "has a data directory that is older than garbage collection and would bring deleted values back: start it with its latest directory, or " + refill
	case unverified:
		return "has an old data directory that must be checked against all members: start the members that are down, or " + refill
	case duplicate:
		return "was already running at " + v.Detail + " when this process started: stop this process, or stop the other one and " + refill
	case displaced:
		return "runs from an old copy of its data directory, at an address that " + v.Detail + " does not know: stop this process, or " + refill
	default:
		return "is not admitted: " + string(v.Code)
	}
}
