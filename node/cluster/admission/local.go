package admission

import (
	"encoding/json"
	"fmt"
)

const (
	localName = "admission-v1"
	// legacyAddressesName is where release 0.2 stores the addresses of its last cluster file.
	legacyAddressesName = "addresses"
)

// MetaStore keeps named values durably in the node's database.
type MetaStore interface {
	Meta(name string) ([]byte, bool, error)
	PutMeta(name string, value []byte) error
}

// localState is the part of admission that survives a restart and is not replicated.
type localState struct {
	// Disk is the latest disk ID. It identifies the owner if the identity file becomes corrupt.
	Disk [16]byte `json:"disk"`
	// Distrusted maps members to recorded peer addresses that must not be dialled.
	Distrusted map[string]string `json:"distrusted,omitempty"`
	// LastIP maps members to the IP addresses of their latest connections.
	LastIP map[string]string `json:"last_ip,omitempty"`
	// DuplicateOf is the address at which another process was running as this member. It keeps a
	// clone from taking over when the original restarts.
	DuplicateOf string `json:"duplicate_of,omitempty"`
	// SetAside asks the next start to move this database aside.
	SetAside bool `json:"set_aside,omitempty"`
}

func loadLocal(s MetaStore) (localState, error) {
	l := localState{Distrusted: make(map[string]string), LastIP: make(map[string]string)}
	b, found, err := s.Meta(localName)
	if err == nil && found {
		err = json.Unmarshal(b, &l)
	} else if err == nil {
		err = l.importLegacyAddresses(s)
	}
	if err != nil {
		return l, fmt.Errorf("load admission state: %w", err)
	}
	return l, nil
}

// importLegacyAddresses fills l.Distrusted from the address record of release 0.2, so that a
// cluster that was copied under that release still does not dial the original after an upgrade.
func (l *localState) importLegacyAddresses(s MetaStore) error {
	b, _, err := s.Meta(legacyAddressesName)
	if err != nil || len(b) == 0 {
		return err
	}
	var stored struct {
		Members map[string]struct {
			From  struct{ Peer string }
			Final bool
		}
	}
	if err := json.Unmarshal(b[1:], &stored); err != nil { // after the version byte
		return err
	}
	for id, m := range stored.Members {
		if m.Final {
			l.Distrusted[id] = m.From.Peer
		}
	}
	return nil
}

// saveLocal stores the local state if it has changed. Only Open and Run call it.
func (c *Controller) saveLocal() error {
	c.mu.Lock()
	b, err := json.Marshal(c.mu.local)
	c.mu.Unlock()
	if err == nil && string(b) != c.saved {
		err = c.opts.Disk.PutMeta(localName, b)
	}
	if err != nil {
		return fmt.Errorf("save admission state: %w", err)
	}
	c.saved = string(b)
	return nil
}
