package admission

import (
	"encoding/json"
	"errors"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/config"
)

// credentialsVersion precedes the JSON. Fields may be added without changing it.
const credentialsVersion = 1

// credentials describe a node and what it knows of the peer that receives them.
type credentials struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	// Process is the nonce of the process, in hex.
	Process string `json:"process"`
	// Surveying is set while the node collects verdicts and admits no peer.
	Surveying bool `json:"surveying,omitempty"`
	// Quarantine is the reason for which the node has quarantined itself.
	Quarantine verdict `json:"quarantine,omitzero"`
	// ClusterID is the setting cluster_id.
	ClusterID string `json:"cluster_id,omitempty"`
	// Join is set if the node asks to be added to the cluster; see autojoin.go.
	Join *joinRequest `json:"join,omitempty"`
	// LastIP has the IP addresses of the node's peers; see lastip.go.
	LastIP map[string]string `json:"last_ip,omitempty"`

	// Empty means that the node belongs to no cluster yet. Source is then the process from which it
	// has chosen to fetch the metadata.
	Empty  bool   `json:"empty,omitempty"`
	Source string `json:"source,omitempty"`

	Cluster cluster.Lineage `json:"cluster"`
	// Keyspaces is [cluster.View.KeyspaceIDs].
	Keyspaces map[string]uint64 `json:"keyspaces,omitempty"`
	Epoch     uint64            `json:"epoch,omitempty"`
	Horizon   uint64            `json:"horizon,omitempty"`
	// MetAll means that this process has had contact with every member, so it cannot have missed a
	// later garbage collection Horizon.
	MetAll bool `json:"met_all,omitempty"`
	// Distrusted maps members to recorded addresses that must not be dialled. An empty node takes
	// it over along with the metadata; see addresses.go.
	Distrusted map[string]string `json:"distrusted,omitempty"`

	// Owner is the member whose data is on the disk, and Life is that member's
	// [cluster.Member.Life] when the disk was last seen.
	Owner string `json:"owner,omitempty"`
	Life  uint64 `json:"life,omitempty"`
	// HasData is set if the disk has any replica or hint.
	HasData bool `json:"has_data,omitempty"`
	// Stored names the keyspaces that may have data on the disk. It is set only if Cluster.Partial
	// is true.
	Stored []string `json:"stored,omitempty"`
	// Self is the sender's state in its own metadata, except that Self.Claim identifies the last
	// process that ran as the member on this disk.
	Self cluster.MemberState `json:"self"`

	Peer peerState `json:"peer"`
}

// peerState is the sender's knowledge of the receiver.
type peerState struct {
	cluster.MemberState
	// Addresses are those of the member in the metadata and in the cluster file.
	Addresses []string `json:"addresses,omitempty"`
	// BootSeen means that another process has used this or a later boot of the receiver's disk.
	BootSeen bool `json:"boot_seen,omitempty"`
	// RunningAt is the address of another process that has just answered as this member.
	RunningAt string `json:"running_at,omitempty"`
	// SetAside means that an administrator has told the receiver to join with an empty database.
	SetAside bool `json:"set_aside,omitempty"`
}

func (p peerState) isMember() bool { return p.Status != "" && p.Status != cluster.Removed }

func (c *credentials) encode() []byte {
	b, _ := json.Marshal(c) // cannot fail for these types
	return append([]byte{credentialsVersion}, b...)
}

func decodeCredentials(b []byte) (*credentials, error) {
	if len(b) == 0 || b[0] != credentialsVersion {
		return nil, errors.New("credentials of an unknown version")
	}
	c := new(credentials)
	if err := json.Unmarshal(b[1:], c); err != nil {
		return nil, fmt.Errorf("malformed credentials: %w", err)
	}
	if !config.IsName(c.Node) {
		return nil, fmt.Errorf("malformed credentials: invalid node ID %.64q", c.Node)
	}
	return c, nil
}
