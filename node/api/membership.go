package api

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/valyala/fasthttp"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/schema"
)

// nodeSpec is the JSON form of a node's entry in the cluster file.
type nodeSpec struct {
	ID     string `json:"id"`
	Zone   string `json:"zone"`
	Weight *int   `json:"weight"`
	HTTP   string `json:"http"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	// Data and Listen only concern the node itself. They are accepted and ignored.
	Data   json.RawMessage `json:"data"`
	Listen json.RawMessage `json:"listen"`
}

// Membership adds, removes and replaces members of the cluster.
type Membership interface {
	Change(ctx context.Context, cmd cluster.Command) (schema.MembershipPlan, error)
	Transfers() schema.Transfers
}

func (s *Server) memberRoutes() []resource {
	rows := []resource{
		{pattern: "/v1/cluster/transfers", endpoints: []endpoint{{method: get, role: config.RoleRead, wait: waitLong, handle: s.showTransfers}}},
	}
	for _, change := range []struct {
		verb   cluster.Verb
		handle func(*request, cluster.Verb) error
	}{
		{cluster.VerbJoin, s.joinNode},
		{cluster.VerbLeave, s.changeMember},
		{cluster.VerbRemove, s.changeMember},
		{cluster.VerbReplace, s.replaceNode},
		{cluster.VerbCancel, s.changeMember},
	} {
		rows = append(rows, resource{pattern: "/v1/cluster/" + string(change.verb), endpoints: []endpoint{{
			method: post, role: config.RoleAdmin, params: []string{"timeout", "preview", "accept_data_loss", "discard_data"}, body: bodyJSON, wait: waitLong,
			isWrite: true, isChange: true, handle: func(c *request) error { return change.handle(c, change.verb) },
		}}})
	}
	return rows
}

// member validates n and converts it. An omitted zone or weight stays zero.
func (n *nodeSpec) member() (cluster.Member, error) {
	node := config.Node{ID: n.ID, Zone: cmp.Or(n.Zone, config.DefaultZone), Weight: 1, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip}
	if n.Weight != nil {
		node.Weight = *n.Weight
	}
	if err := config.ValidateNode(node); err != nil {
		return cluster.Member{}, badRequest("node.%s", err)
	}
	m := cluster.NewMember(node.Dialable())
	m.Zone = n.Zone
	if n.Weight == nil {
		m.Weight = 0
	}
	return m, nil
}

// maxJoinedNodes bounds the work of planning one join.
const maxJoinedNodes = 64

// joinNode handles POST /v1/cluster/join.
func (s *Server) joinNode(c *request, verb cluster.Verb) error {
	var body struct {
		Node  *nodeSpec  `json:"node"`
		Nodes []nodeSpec `json:"nodes"`
	}
	if err := c.decode(&body); err != nil {
		return err
	}
	switch {
	case (body.Node == nil) == (len(body.Nodes) == 0):
		return badRequest(`join requires {"node":{"id":…,"zone":…,"http":…,"peer":…,"gossip":…}}, or a list of such nodes as "nodes"`)
	case body.Node != nil:
		body.Nodes = []nodeSpec{*body.Node}
	case len(body.Nodes) > maxJoinedNodes:
		return badRequest("a join takes at most %d nodes", maxJoinedNodes)
	}
	var members []cluster.Member
	for _, n := range body.Nodes {
		m, err := n.member()
		if err != nil {
			return err
		}
		if slices.Contains(cluster.IDs(members), m.ID) {
			return badRequest("node %s is named twice", m.ID)
		}
		members = append(members, m)
	}
	return s.runCommand(c, verb, members...)
}

// replaceNode handles POST /v1/cluster/replace.
func (s *Server) replaceNode(c *request, verb cluster.Verb) error {
	var body struct {
		Old  string    `json:"old"`
		Node *nodeSpec `json:"node"`
	}
	if err := c.decode(&body); err != nil {
		return err
	}
	if body.Old == "" || body.Node == nil {
		return badRequest(`replace requires {"old":ID,"node":{"id":…,"zone":…,"http":…,"peer":…,"gossip":…}}`)
	}
	if err := checkNodeID("old", body.Old); err != nil {
		return err
	}
	m, err := body.Node.member()
	if err != nil {
		return err
	}
	if m.ID == body.Old {
		return badRequest("node %s cannot replace itself; to replace only its disk, start it with an empty data directory", m.ID)
	}
	m.Replaces = body.Old
	return s.runCommand(c, verb, m)
}

// changeMember handles POST /v1/cluster/leave, remove and cancel.
func (s *Server) changeMember(c *request, verb cluster.Verb) error {
	id, err := c.nodeID(string(verb))
	if err != nil {
		return err
	}
	return s.runCommand(c, verb, cluster.Member{ID: id})
}

// nodeID parses a request body that names a member.
func (c *request) nodeID(verb string) (string, error) {
	var body struct {
		ID string `json:"id"`
	}
	if err := c.decode(&body); err != nil {
		return "", err
	}
	if body.ID == "" {
		return "", badRequest(`%s requires {"id":ID}`, verb)
	}
	return body.ID, checkNodeID("id", body.ID)
}

func checkNodeID(field, id string) error {
	if !config.IsName(id) {
		return badRequest("%s: %.64q is not a node ID", field, id)
	}
	return nil
}

// runCommand runs a membership command and answers with its plan: 202, or 200 for a preview. Only a join
// may have several nodes.
func (s *Server) runCommand(c *request, verb cluster.Verb, nodes ...cluster.Member) error {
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
	cmds := make([]cluster.Command, len(nodes))
	for i, node := range nodes {
		cmds[i] = cluster.Command{Verb: verb, Node: node, Preview: preview, AcceptDataLoss: accept, DiscardData: discard}
	}
	var p schema.MembershipPlan
	switch {
	case len(cmds) == 1:
		p, err = s.opts.Membership.Change(c.context, cmds[0])
	case s.opts.JoinAll == nil:
		err = badRequest("this server joins one node at a time")
	default:
		p, err = s.opts.JoinAll(c.context, cmds)
	}
	if err != nil {
		return err
	}
	if preview {
		return c.respondJSON(fasthttp.StatusOK, p)
	}
	return c.respondJSON(fasthttp.StatusAccepted, p)
}

// showTransfers handles GET /v1/cluster/transfers.
func (s *Server) showTransfers(c *request) error {
	return c.respondJSON(fasthttp.StatusOK, s.opts.Membership.Transfers())
}
