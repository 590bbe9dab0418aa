package api

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/valyala/fasthttp"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/schema"
)

// newcomer is a node as its line in a cluster file describes it, in JSON.
type newcomer struct {
	ID     string `json:"id"`
	Zone   string `json:"zone"`
	Weight *int   `json:"weight"`
	HTTP   string `json:"http"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	// Data is where the node keeps its data, Listen where it listens if that is elsewhere. Nobody else needs to know.
	Data   json.RawMessage `json:"data"`
	Listen json.RawMessage `json:"listen"`
}

// Membership changes who the members of the cluster are.
type Membership interface {
	Change(ctx context.Context, cmd cluster.Command) (schema.MembershipPlan, error)
	Transfers() schema.Transfers
}

// memberRoutes are those that change the members of the cluster.
func (s *Server) memberRoutes() []resource {
	rows := []resource{
		{pattern: "/v1/cluster/transfers", endpoints: []endpoint{{method: get, role: config.RoleRead, wait: waitLong, handle: s.showTransfers}}},
	}
	for _, change := range []struct {
		verb   cluster.Verb
		handle func(*call, cluster.Verb) error
	}{
		{cluster.VerbJoin, s.joinNode},
		{cluster.VerbLeave, s.changeMember},
		{cluster.VerbRemove, s.changeMember},
		{cluster.VerbReplace, s.replaceNode},
		{cluster.VerbCancel, s.changeMember},
	} {
		rows = append(rows, resource{pattern: "/v1/cluster/" + string(change.verb), endpoints: []endpoint{{
			method: post, role: config.RoleAdmin, params: []string{"timeout", "preview", "accept_data_loss", "discard_data"}, body: bodyJSON, wait: waitLong,
			isWrite: true, isChange: true, handle: func(c *call) error { return change.handle(c, change.verb) },
		}}})
	}
	return rows
}

// member checks what was said of a node. Zone and weight stay empty where they are absent.
func (n *newcomer) member() (cluster.Member, error) {
	node := config.Node{ID: n.ID, Zone: cmp.Or(n.Zone, config.DefaultZone), Weight: 1, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip}
	if n.Weight != nil {
		node.Weight = *n.Weight
	}
	if err := config.ValidateNode(node); err != nil {
		return cluster.Member{}, badRequest("node.%s", err)
	}
	m := cluster.NewMember(node.Dialable())
	if m.Zone = n.Zone; n.Weight == nil {
		m.Weight = 0
	}
	return m, nil
}

// joinNode is POST /v1/cluster/join.
func (s *Server) joinNode(c *call, verb cluster.Verb) error {
	var body struct {
		Node *newcomer `json:"node"`
	}
	if err := c.decode(&body); err != nil {
		return err
	}
	if body.Node == nil {
		return badRequest(`join wants {"node":{"id":…,"zone":…,"http":…,"peer":…,"gossip":…}}`)
	}
	m, err := body.Node.member()
	if err != nil {
		return err
	}
	return s.runCommand(c, verb, m)
}

// replaceNode is POST /v1/cluster/replace.
func (s *Server) replaceNode(c *call, verb cluster.Verb) error {
	var body struct {
		Old  string    `json:"old"`
		Node *newcomer `json:"node"`
	}
	if err := c.decode(&body); err != nil {
		return err
	}
	if body.Old == "" || body.Node == nil {
		return badRequest(`replace wants {"old":ID,"node":{"id":…,"zone":…,"http":…,"peer":…,"gossip":…}}`)
	}
	if err := checkNodeID("old", body.Old); err != nil {
		return err
	}
	m, err := body.Node.member()
	if err != nil {
		return err
	}
	if m.ID == body.Old {
		return badRequest("node %s cannot replace itself; with an empty data directory it is filled again without a change of the membership", m.ID)
	}
	m.Replaces = body.Old
	return s.runCommand(c, verb, m)
}

// changeMember is POST /v1/cluster/leave, remove and cancel.
func (s *Server) changeMember(c *call, verb cluster.Verb) error {
	id, err := c.nodeID(string(verb))
	if err != nil {
		return err
	}
	return s.runCommand(c, verb, cluster.Member{ID: id})
}

// nodeID reads the body of the calls that name a member.
func (c *call) nodeID(verb string) (string, error) {
	var body struct {
		ID string `json:"id"`
	}
	if err := c.decode(&body); err != nil {
		return "", err
	}
	if body.ID == "" {
		return "", badRequest(`%s wants {"id":ID}`, verb)
	}
	return body.ID, checkNodeID("id", body.ID)
}

func checkNodeID(field, id string) error {
	if !config.IsName(id) {
		return badRequest("%s: %.64q is not a node ID", field, id)
	}
	return nil
}

// runCommand runs a membership command and answers with its plan: 202, or 200 for a preview.
func (s *Server) runCommand(c *call, verb cluster.Verb, node cluster.Member) error {
	preview, err := c.query.boolean("preview", false)
	if err != nil {
		return err
	}
	accept, err := c.query.boolean("accept_data_loss", false)
	if err != nil {
		return err
	}
	discard, err := c.query.boolean("discard_data", false)
	if err != nil {
		return err
	}
	p, err := s.o.Membership.Change(c.context, cluster.Command{Verb: verb, Node: node, Preview: preview, AcceptDataLoss: accept, DiscardData: discard})
	if err != nil {
		return err
	}
	if preview {
		return c.answerJSON(fasthttp.StatusOK, p)
	}
	return c.answerJSON(fasthttp.StatusAccepted, p)
}

// showTransfers is GET /v1/cluster/transfers.
func (s *Server) showTransfers(c *call) error {
	return c.answerJSON(fasthttp.StatusOK, s.o.Membership.Transfers())
}
