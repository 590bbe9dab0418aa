// Package config parses and validates cluster files. Start with [Load], which returns a [Cluster].
// The package also defines a cluster's defaults and [Limits], and parses merge [Rules].
//
// All nodes start from the same YAML file, so an error in it affects the whole cluster. Parsing is
// therefore strict: it rejects unknown keys, wrong types, values out of range, and YAML features
// such as anchors and tags. Errors are reported together, each with its position, its key and, if
// possible, a suggestion.
//
// All types are plain data and are safe for concurrent reads.
//
// The public API is [Load], [Parse] with its [Options], and the fields of [Cluster] and of the types in
// it. All other names, including methods, can change in any release.
package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// The bounds and defaults of a cluster file that are not Limits.
const (
	// DefaultPartitions is the default number of partitions.
	DefaultPartitions = 256
	// MinPartitions and MaxPartitions bound the number of partitions, which is a power of two.
	MinPartitions = 16
	MaxPartitions = 65536
	// DefaultN is the default number of replicas, if the cluster has enough nodes.
	DefaultN = 3
	// DefaultZone is the zone of a node that specifies none.
	DefaultZone = "default"
	// DefaultKeyspace is the keyspace that every cluster creates at bootstrap.
	DefaultKeyspace = "default"
	// BuiltinPrefix marks a resolver that is shipped with the binary: "builtin:NAME".
	BuiltinPrefix = "builtin:"
)

// Role is the permission level of a token. Each role includes the lower ones.
type Role string

// The roles, from the most to the least powerful.
const (
	RoleAdmin Role = "admin" // everything, membership and keyspaces included
	RoleWrite Role = "write" // read and write values
	// RoleUpdate exists only in grants. It reads values and runs operations.
	RoleUpdate Role = "update"
	RoleRead   Role = "read" // read values
)

// Includes reports whether r has all permissions of other.
func (r Role) Includes(other Role) bool { return r.rank() >= other.rank() }

func (r Role) rank() int {
	switch r {
	case RoleRead:
		return 1
	case RoleUpdate:
		return 2
	case RoleWrite:
		return 3
	case RoleAdmin:
		return 4
	}
	return 0
}

// Policy selects how a keyspace handles siblings (concurrent versions).
type Policy string

// The conflict policies.
const (
	PolicySiblings Policy = "siblings" // readers get all of them
	PolicyLWW      Policy = "lww"      // the write with the latest timestamp wins
	PolicyResolver Policy = "resolver" // a WebAssembly module merges them
)

// Durability selects how durable a write is when a replica acknowledges it.
type Durability string

// The durability levels.
const (
	DurabilitySync     Durability = "sync"     // synced to disk
	DurabilityBuffered Durability = "buffered" // may be lost if the process crashes
)

// Cluster is a validated cluster file.
type Cluster struct {
	// Name of the cluster; nodes of clusters with other names are refused.
	Name string
	// Partitions is the number of equal slices of the hash ring, a power of two. It is fixed at
	// bootstrap.
	Partitions int
	// Replication holds the defaults for new keyspaces.
	Replication Replication
	// Secret is the shared secret with which nodes authenticate each other and encrypt their traffic. It may be empty.
	Secret string
	// OtherSecrets are accepted like Secret, but never used to sign or encrypt.
	OtherSecrets []string
	// SecretFile is the path from which ReadSecrets reads Secret and OtherSecrets, or empty.
	SecretFile string
	// TLS configures the encryption of the peer and HTTP ports.
	TLS TLS
	// CORSOrigins are the origins of web pages that may call the API.
	CORSOrigins []string
	// AllowedHosts are additional names under which a node on loopback without tokens answers.
	AllowedHosts []string
	// ID, if set, identifies the only cluster that the node may belong to. A node with an empty
	// data directory then waits for that cluster instead of bootstrapping a new one.
	ID string
	// Bootstrap lets the nodes found a cluster with that ID if all of them have empty data directories.
	Bootstrap bool
	// AutoJoin lets new and removed nodes join without a command. It has no effect without a secret.
	AutoJoin bool
	// Seed is a DNS name whose SRV records list the hosts of running nodes, or empty.
	Seed string
	// Template, if set, describes the nodes that are not in Nodes. "{id}" in its addresses and in Data
	// stands for a node's ID.
	Template *Node
	// Insecure lets a node listen beyond loopback without secret, tokens and TLS; see CheckExposure.
	Insecure bool
	// Tokens authenticate clients. Without tokens, every request is allowed.
	Tokens []Token
	// Issuers sign tokens that give access to some keys. They require Tokens and a secret.
	Issuers []Issuer
	// PublicMetrics lets anybody read /metrics, although the cluster has Tokens.
	PublicMetrics bool
	// Nodes in the order of the file, at least one.
	Nodes []Node
	// Keyspaces in the order of the file; see BootstrapKeyspaces for the list that a new cluster
	// starts with.
	Keyspaces []Keyspace
	// Limits of every node of the cluster.
	Limits Limits

	// unstated is described at IsUnstated.
	unstated []replicationKey
}

// Replication holds the number of replicas (N), the read quorum (R) and the write quorum (W).
type Replication struct{ N, R, W int }

// Majority returns n replicas with majority quorums, so that reads and writes overlap.
func Majority(n int) Replication { return Replication{N: n, R: n/2 + 1, W: n/2 + 1} }

// WithN returns the defaults for a keyspace with n replicas: r if n equals r.N, and otherwise
// majorities, because quorums chosen for one N do not carry over to another.
func (r Replication) WithN(n int) Replication {
	if n == r.N {
		return r
	}
	return Majority(n)
}

// Token is a client credential.
type Token struct {
	// Name identifies the token in logs and metrics. It is not secret.
	Name string
	// Token is the value that the client sends in "Authorization: Bearer ...".
	Token string
	// OtherTokens are accepted like Token.
	OtherTokens []string
	// File is the path from which Cluster.ReadSecrets reads Token and OtherTokens, or empty.
	File string
	Role Role
	// Keyspaces restricts the token to these keyspaces. Empty means all.
	Keyspaces []string
}

// Node is one member of the cluster.
type Node struct {
	ID   string
	Zone string
	// Weight is the node's share of the partitions relative to the other nodes, 1 to 1000.
	Weight int
	// HTTP, Peer and Gossip are the advertised host:port addresses for clients, other nodes and
	// gossip. Gossip uses both TCP and UDP.
	HTTP, Peer, Gossip string
	// Listen holds the bind addresses, if they differ from the advertised ones; see Listening.
	Listen Addresses
	// Data is the absolute path of the node's directory, on the node's own machine.
	Data string
}

// Addresses holds the host:port addresses of a node.
type Addresses struct{ HTTP, Peer, Gossip string }

// Values of the keyspace option stale_writes.
const (
	StaleWritesRefuse = "refuse"
	StaleWritesKeep   = "keep"
)

// Builtin returns the cluster of `dynamo up` without a file: three nodes in three zones on loopback, with their data
// under dataDir.
func Builtin(dataDir string) *Cluster {
	if abs, err := filepath.Abs(dataDir); err == nil {
		dataDir = abs // otherwise keep the relative path
	}
	c := &Cluster{
		Name:        "local",
		Partitions:  DefaultPartitions,
		Replication: Majority(DefaultN),
		Limits:      DefaultLimits(),
	}
	for i, zone := range []string{"a", "b", "c"} {
		id := fmt.Sprintf("n%d", i+1)
		c.Nodes = append(c.Nodes, Node{
			ID: id, Zone: zone, Weight: 1,
			HTTP:   fmt.Sprintf("127.0.0.1:%d", 7101+i),
			Peer:   fmt.Sprintf("127.0.0.1:%d", 7201+i),
			Gossip: fmt.Sprintf("127.0.0.1:%d", 7301+i),
			Data:   filepath.Join(dataDir, id),
		})
	}
	return c
}

// Node returns the node with that id from Nodes or else from Template, and whether there is one.
func (c *Cluster) Node(id string) (Node, bool) {
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.ID == id }); i >= 0 {
		return c.Nodes[i], true
	}
	if c.Template != nil {
		if n := c.Template.instantiate(id); ValidateNode(n) == nil {
			return n, true
		}
	}
	return Node{}, false
}

// NewKeyspace returns a keyspace with the cluster's defaults. The conflict policy is siblings,
// except that DefaultKeyspace uses lww, so that new users need not handle siblings.
func (c *Cluster) NewKeyspace(name string) Keyspace {
	r := c.Replication
	if n := min(r.N, len(c.Nodes)); n > 0 {
		r = r.WithN(n)
	}
	k := Keyspace{
		Name: name, N: r.N, R: r.R, W: r.W,
		Conflict: PolicySiblings, Durability: DurabilitySync, MaxValueBytes: c.Limits.MaxValueBytes, AutoAncestors: true,
	}
	if name == DefaultKeyspace {
		k.Conflict = PolicyLWW
	}
	return k
}

// BootstrapKeyspaces returns the keyspaces to create at bootstrap: those in the file, preceded by
// DefaultKeyspace if the file does not list it.
func (c *Cluster) BootstrapKeyspaces() []Keyspace {
	if slices.ContainsFunc(c.Keyspaces, func(k Keyspace) bool { return k.Name == DefaultKeyspace }) {
		return slices.Clone(c.Keyspaces)
	}
	return append([]Keyspace{c.NewKeyspace(DefaultKeyspace)}, c.Keyspaces...)
}

// ErrExposed is wrapped by the error of CheckExposure.
var ErrExposed = errors.New("the node could be reached from other machines without authentication")

// CheckExposure returns an error that wraps ErrExposed if n listens beyond loopback and the cluster
// lacks a secret or tokens, unless Insecure is set. Host names other than localhost count as
// exposed, because their addresses are not yet known and may change. An exposed http address also
// needs a tls section; without one, the error wraps ErrPlaintext.
func (c *Cluster) CheckExposure(n Node) error {
	var missing string
	switch {
	case c.Insecure:
		return nil
	case c.HasSecret() && len(c.Tokens) > 0:
		return c.TLS.checkStated(n)
	case !c.HasSecret() && len(c.Tokens) == 0:
		missing = "neither secret nor tokens"
	case !c.HasSecret():
		missing = "no secret"
	default:
		missing = "no tokens"
	}
	for _, a := range n.Listening().named() {
		if !IsLoopback(a.address) {
			return fmt.Errorf("node %s: %s: %s is not a loopback address and the cluster has %s: %w; set secret, tokens and tls, or set insecure: true",
				n.ID, a.key, a.address, missing, ErrExposed)
		}
	}
	return nil
}
