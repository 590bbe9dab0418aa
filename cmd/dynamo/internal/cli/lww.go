package cli

import (
	"errors"
	"fmt"
	"maps"
	"net/url"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/node/schema"
)

// CallWithoutSiblings is like Call, for a change of a keyspace or its resolver. If that is a switch to lww which would drop
// siblings, it has their merged values stored. It has the others dropped only if the user agrees, or isConfirmed is true.
func (r *Remote) CallWithoutSiblings(c *cobra.Command, keyspace string, isConfirmed bool, req client.Request, v any, show func()) error {
	query := url.Values{}
	maps.Copy(query, req.Query)
	req.Query = query
	for remedy := schema.SiblingRemedy(""); ; {
		if remedy != "" {
			query.Set("siblings", string(remedy))
		}
		err := r.Call(c, req, v, show)
		e, ok := errors.AsType[*client.Error](err)
		if !ok || e.Conflicts == nil {
			return err
		}
		switch left := *e.Conflicts; {
		case remedy == "" && left.Keys > left.Unmerged:
			fmt.Fprintf(c.ErrOrStderr(), "storing the merged values of %s\n", left.Describe(left.Keys-left.Unmerged))
			remedy = schema.MergeSiblings
		case remedy != schema.DropSiblings && left.Unmerged > 0:
			fmt.Fprintf(c.ErrOrStderr(), "The siblings of %s are not merged; \"dynamo resolver conflicts %s\" lists them.\n"+
				"The switch to lww keeps the newest sibling of each key, and drops the others.\n", left.Describe(left.Unmerged), keyspace)
			if !isConfirmed {
				if err := Confirm(c); err != nil {
					return err
				}
			}
			remedy = schema.DropSiblings
		case left.Incomplete && left.Stored > 0: // the request has run out of time
			fmt.Fprintf(c.ErrOrStderr(), "stored %d more values\n", left.Stored)
		default:
			return err
		}
	}
}
