package cluster

// Verb names a membership command, as in the API and on the command line.
type Verb string

// The membership commands.
const (
	VerbJoin    Verb = "join"
	VerbReplace Verb = "replace"
	VerbLeave   Verb = "leave"
	VerbRemove  Verb = "remove"
	VerbCancel  Verb = "cancel"
)

// Command is an administrator's request. Package membership turns it into a [Decision].
type Command struct {
	Verb Verb
	// Node describes the new node of a join or replace. Other commands use only its ID.
	Node Member
	// Preview returns the plan or the error, and changes nothing.
	Preview bool
	// AcceptDataLoss allows a removal that leaves a partition without a complete, reachable copy.
	AcceptDataLoss bool
	// DiscardData lets a node with the database of another cluster join. It sets the database aside.
	DiscardData bool
}
