package cluster

import (
	"fmt"
	"strings"

	"dynamo/internal/slicesx"
)

// Nodes that create the same keyspace on both sides of a network partition choose the same
// generation, so that their data merges. A drop on one side would then destroy a keyspace that its
// author has never seen. To prevent that, each creation writes a record of its own, and a drop
// empties the records that it sees. A generation that is not in use but still has a creation record
// is held: it stays in the trash until an administrator undeletes or purges it.

// creation is a decoded creation record that has not been emptied by a drop of the keyspace.
type creation struct {
	key     string
	options keyspaceBody
}

func creationPrefix(name string, generation uint64) string {
	return fmt.Sprintf("%s/%s/%d/", kindCreated, name, generation)
}

func (c creation) valid() bool {
	return c.options.check() == nil && strings.HasPrefix(c.key, creationPrefix(c.options.Name, c.options.Generation))
}

// create starts a new generation of a keyspace.
func (c *change) create(k Keyspace) error {
	if err := c.old.CheckSpace(); err != nil {
		return err
	}
	for _, d := range c.old.drops[k.Name] {
		// Give each earlier generation a trash record if it has none. Otherwise it would look as if
		// an older release had dropped it, and its data would be deleted.
		if _, recorded := c.old.doc.records[trashKey(d.Name, d.Generation)]; !recorded {
			if err := c.putDrop(d, d.state); err != nil {
				return err
			}
		}
	}
	if err := c.put(fmt.Sprintf("%s%s-%d", creationPrefix(k.Name, k.Generation), c.self, c.now), k.body()); err != nil {
		return err
	}
	return c.put(keyspaceKey(k.Name), k.body())
}

// dropCreations records that an administrator has dropped all known creations of a generation.
func (c *change) dropCreations(d drop) {
	for _, created := range c.old.creations[KeyspaceID(d.Name, d.Generation)] {
		c.raiseVersion(created.key, c.old.doc.records[created.key].version+1)
	}
}

// setCreations indexes the creation records. It returns trash entries for the generations whose
// keyspace record has lost against a concurrent update of an earlier generation.
func (v *View) setCreations(all []creation) (displaced []trashBody) {
	v.creations = make(map[uint64][]creation)
	for _, c := range all {
		name, generation := c.options.Name, c.options.Generation
		id := KeyspaceID(name, generation)
		_, dropped := v.doc.records[trashKey(name, generation)]
		if !dropped && generation > v.keyspaces[name].Generation && len(v.creations[id]) == 0 {
			displaced = append(displaced, trashBody{Name: name, Generation: generation, Options: &c.options})
		}
		v.creations[id] = append(v.creations[id], c)
	}
	return displaced
}

// hold marks d as held if its generation still has a creation record, which means that the node
// that dropped it did not know of that creation. A held generation stays in the trash, and returns
// to it if it was purged.
func (v *View) hold(d *drop) {
	missed := v.creations[KeyspaceID(d.Name, d.Generation)]
	if len(missed) == 0 {
		return
	}
	d.held = true
	if d.state == statePurged {
		d.number, d.state = d.number+1, stateTrashed
		d.Options, d.PurgeReason = &missed[0].options, ""
	}
}

// Held returns the keyspaces in the trash that never expire; see Trashed.Held.
func (v *View) Held() []Trashed {
	return slicesx.Filter(v.trash, func(t Trashed) bool { return t.Held })
}
