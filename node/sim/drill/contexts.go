package drill

import (
	"net/http"

	"dynamo/node/sim/history"
	"dynamo/node/sim/oracle"
)

// contextDrills check writes whose context is empty or missing, or names versions that no node has.
func contextDrills() []Drill {
	return []Drill{
		{"context-of-missing-key", history.NotLost, 3, onCounter(withAncestors, inKeyspace("siblings", contextOfMissingKey)), nil},
	}
}

// contextOfMissingKey deletes with the context of a 404. A value that was created since must stay.
func contextOfMissingKey(c *counter) {
	token := c.get(0, 0)
	c.put(1, "", 1)
	c.send(2, oracle.Request{Method: http.MethodDelete, Context: token}, http.StatusNoContent)
	c.get(0, 1)
}
