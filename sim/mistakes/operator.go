package mistakes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
)

const (
	// The operator checks the cluster every operatorInterval, at most operatorRounds times, and
	// acts only on messages that appear in two consecutive rounds.
	operatorInterval = 3 * time.Second
	operatorRounds   = 50
	// maxRefusals is how many rounds of refused joins the operator accepts before a restore.
	maxRefusals = 5
)

// operator knows the machines, but learns what is wrong with them only from their messages.
type operator struct {
	*run
	// seen are the messages of the previous round.
	seen map[*machine]string
	// refusals counts the rounds in which the suggested join was refused because it would have
	// discarded the last copy of a partition.
	refusals int
}

// operate ends all faults and follows the messages. It returns the machines of the healthy cluster.
func (r *run) operate() []*machine {
	r.logf("the operator arrives")
	r.c.Heal()
	for _, m := range r.inUse() {
		r.start(m)
	}
	o := &operator{run: r}
	var problem string
	for range operatorRounds {
		r.sleep(operatorInterval)
		if o.followMessages() {
			r.Actions++
			continue
		}
		var members []*machine
		if members, problem = r.health(); problem == "" {
			r.logf("undelete: %v", r.command(members[0], Undelete, nil))
			return members
		}
	}
	r.violatef("the operator does not reach a healthy cluster: %s", problem)
	for _, m := range r.running() {
		n := r.c.Node(m.name)
		r.logf("%s: %q %q %+v", m.name, r.status(m), n.Cluster().Info().Warnings, n.Membership().Transfers().Waiting)
	}
	return nil
}

// followMessages takes at most one action, and reports whether it did.
func (o *operator) followMessages() bool {
	previous := o.seen
	o.seen = make(map[*machine]string)
	via := o.adminNode()
	for _, m := range o.inUse() {
		o.seen[m] = o.status(m)
		if o.seen[m] == "" && via != nil {
			for _, w := range o.warningsOfCluster(via) {
				if strings.HasPrefix(w, "the process at "+m.config().Peer) {
					o.seen[m] = w
				}
			}
		}
	}
	troubled := slices.DeleteFunc(o.inUse(), func(m *machine) bool { return o.seen[m] == "" || o.seen[m] != previous[m] })
	for _, m := range troubled {
		o.checkMessage(m, o.seen[m])
	}
	if slices.ContainsFunc(troubled, o.fixMachine) {
		return true
	}
	if via == nil {
		return slices.ContainsFunc(troubled, o.useShelvedDisk)
	}
	lacksCopies := false
	for _, m := range troubled {
		if !strings.Contains(o.seen[m], "dynamo cluster join "+m.node) {
			continue
		}
		err := o.join(via, m, o.seen[m])
		delete(o.seen, m)
		if err == nil || o.stopClone(err.Error()) {
			return true
		}
		lacksCopies = lacksCopies || strings.Contains(err.Error(), "restore the whole cluster")
	}
	if lacksCopies {
		o.refusals++
		if o.refusals%maxRefusals == 0 {
			o.restoreCluster()
			return true
		}
	}
	for _, w := range o.c.Node(via.name).Membership().Transfers().Waiting {
		if strings.Contains(w.For, "other nodes to join") {
			o.logf("cancel %s: %v", w.Node, o.command(via, Cancel, []*machine{o.machine(w.Node)}))
			return true
		}
	}
	return false
}

// warningsOfCluster returns the warnings of all ready nodes in the cluster of via. Only the nodes that a
// refused process contacts can report it.
func (o *operator) warningsOfCluster(via *machine) (warnings []string) {
	id := o.c.Node(via.name).Cluster().Info().ID
	for _, m := range o.ready() {
		if info := o.c.Node(m.name).Cluster().Info(); info.ID == id {
			warnings = append(warnings, info.Warnings...)
		}
	}
	return warnings
}

// join runs the join command that a message suggests for m. A node that was removed from another
// cluster reports only its removal, so the advice to add --discard-data may come from the command.
func (o *operator) join(via, m *machine, message string) error {
	const flag = "--discard-data"
	discard := strings.Contains(message, flag)
	err := o.changeMembers(via, cluster.Command{Verb: cluster.VerbJoin, Node: cluster.NewMember(m.config()), DiscardData: discard})
	o.logf("join via %s: %v; because %s", via.name, err, message)
	if err != nil && !discard && strings.Contains(err.Error(), flag) {
		return o.join(via, m, err.Error())
	}
	return err
}

// checkMessage checks a message that a machine keeps reporting while all machines are connected.
func (r *run) checkMessage(m *machine, message string) {
	if strings.Contains(message, "database aside") && !strings.Contains(message, "nowhere else") {
		r.violatef("%s is advised to give up its data without a warning: %s", m.name, message)
	}
	if strings.HasPrefix(message, "this node has the data directory of another cluster") && r.inMajority(m) {
		r.violatef("%s belongs to the majority and is quarantined: %s", m.name, message)
	}
}

// inMajority reports whether the cluster of m has more than half of the machines in use, and more
// than half of the initial ones.
func (r *run) inMajority(m *machine) bool {
	id := r.c.Node(m.name).Cluster().Info().ID
	if id == "" {
		// A restored node has no cluster ID until it is admitted. Neither has an empty node, but the two
		// do not form a cluster.
		return false
	}
	isMajority := func(machines []*machine) bool {
		same := 0
		for _, other := range machines {
			if n := r.c.Node(other.name); n != nil && !other.isCopy() && n.Cluster().Info().ID == id {
				same++
			}
		}
		return 2*same > len(machines)
	}
	return isMajority(r.inUse()) && isMajority(r.machines[:r.plan.Nodes])
}

// adminNode returns a ready node of the cluster that has the most ready nodes. If no node is ready, it returns one that
// only waits for its partitions, because that accepts commands too, or else nil.
func (o *operator) adminNode() *machine {
	candidates := o.ready()
	if len(candidates) == 0 {
		candidates = slices.DeleteFunc(o.inUse(), func(m *machine) bool { return !strings.Contains(o.status(m), "has no partitions yet") })
	}
	var best *machine
	size, largest := make(map[string]int), 0
	for _, m := range candidates {
		id := o.c.Node(m.name).Cluster().Info().ID
		size[id]++
		if size[id] > largest {
			best, largest = m, size[id]
		}
	}
	return best
}

// fixMachine handles the messages that are resolved without a cluster command, by stopping a clone
// or swapping disks. It reports whether it did anything.
func (o *operator) fixMachine(m *machine) bool {
	message := o.seen[m]
	owner := regexp.MustCompile(`data directory of node (\w+)`).FindStringSubmatch(message)
	switch {
	case m.isCopy():
		o.takeOut(m)
	case o.stopClone(message):
	case owner != nil && strings.Contains(o.seen[o.machine(owner[1])], "data directory of node"),
		owner != nil && strings.Contains(message, "all members are quarantined"):
		o.swap(m, o.machine(owner[1]))
		o.start(m)
		o.start(o.machine(owner[1]))
	default:
		return false
	}
	o.logf("fixed by hand: %s: %s", m.name, message)
	clear(o.seen)
	return true
}

// useShelvedDisk follows the advice for a cluster whose members all have old disks, and reports whether it could.
func (o *operator) useShelvedDisk(m *machine) bool {
	if !strings.Contains(o.seen[m], "start a member with its latest data directory") || m.shelved == nil {
		return false
	}
	o.logf("%s gets its previous disk back: %s", m.name, o.seen[m])
	o.mount(m, m.shelved)
	o.start(m)
	clear(o.seen)
	return true
}

// stopClone stops the running clone that a message names, and reports whether there was one.
func (o *operator) stopClone(message string) bool {
	clone := regexp.MustCompile(`already running at (x\d+)`).FindStringSubmatch(message)
	if clone == nil || o.c.Node(clone[1]) == nil {
		return false
	}
	o.takeOut(o.machine(clone[1]))
	return true
}

// restoreCluster restarts all machines without their identity files, so that they form a restored
// cluster from their current disks. Deleted values may come back.
func (o *operator) restoreCluster() {
	o.logf("restore the whole cluster")
	for _, m := range o.inUse() {
		o.stop(m)
		o.declareRestore(m)
		m.disk.collected = nil
	}
	for _, m := range o.inUse() {
		o.start(m)
	}
}

// health returns the members if all machines form one cluster with equal replicas, or else a problem.
func (r *run) health() (members []*machine, problem string) {
	members = r.inUse()
	replicas := make(map[string]string)
	first := r.c.Node(members[0].name).Cluster().Info()
	for _, m := range members {
		if status := r.status(m); status != "" {
			return nil, m.name + ": " + status
		}
		n := r.c.Node(m.name)
		info := n.Cluster().Info()
		if info.ID != first.ID || info.Version != first.Version || info.Moving || n.Recovering() || n.Hints() > 0 {
			return nil, fmt.Sprintf("%s: cluster %s, version %d, moving %t, recovering %t, %d hints", m.name, info.ID, info.Version, info.Moving, n.Recovering(), n.Hints())
		}
		up := 0
		for _, member := range info.Members {
			if member.Status == string(cluster.Up) && member.Reachable {
				up++
			} else if member.Status != string(cluster.Removed) {
				return nil, fmt.Sprintf("%s: %s is %s, reachable %t", m.name, member.ID, member.Status, member.Reachable)
			}
		}
		if up != len(members) {
			return nil, fmt.Sprintf("%d machines serve a cluster of %d", len(members), up)
		}
		for _, tree := range n.Disk().Trees() {
			if root, _ := n.Disk().TreeRoot(tree); !root.IsZero() && n.Misplaced(tree) {
				return nil, m.name + " has replicas of other nodes"
			}
		}
		for _, p := range n.Partitions() {
			key := fmt.Sprint(p.Keyspace, "/", p.Partition)
			if sum, ok := replicas[key]; ok && sum != p.Sum {
				return nil, "the replicas of " + key + " differ"
			}
			replicas[key] = p.Sum
		}
	}
	return members, ""
}
