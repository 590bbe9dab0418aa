package api

import (
	"context"

	"github.com/valyala/fasthttp"

	"dynamo/node/config"
	peerwire "dynamo/node/model/wire"
	"dynamo/node/schema"
)

// maxBackupBytes bounds the body of a backup route. It holds the largest object that nodes can
// exchange, or a resolver with its configuration.
const maxBackupBytes = 80 << 20

// backupPageBytes is reserved before a page is read: enough for the pages of three replicas that differ, and for
// their join. A larger page reserves the rest afterwards.
const backupPageBytes = 8 << 20

// Backups serves the commands backup and restore. Package node/services/backupserver describes the methods.
type Backups interface {
	Catalog(ctx context.Context) (schema.BackupCatalog, error)
	Module(ctx context.Context, keyspace, sha256 string) (schema.BackupModule, error)
	Read(ctx context.Context, keyspace string, m *peerwire.BackupRead) (*peerwire.BackupPage, error)
	Complete(ctx context.Context, c schema.BackupCompletion) error
	Restore(ctx context.Context, keyspace string, req schema.RestoreRequest) (schema.RestoreStatus, error)
	Load(ctx context.Context, keyspace, restoreID string, m *peerwire.ObjectsPut) error
	LoadReceipts(ctx context.Context, keyspace, restoreID string, m *peerwire.ObjectsPut) error
}

func (s *Server) backupRoutes() []resource {
	const admin = config.RoleAdmin
	return []resource{
		{pattern: "/v1/backup", endpoints: []endpoint{
			{method: get, role: admin, wait: waitLong, handle: s.backupCatalog},
			{method: post, role: admin, wait: waitLong, body: bodyBackup, isChange: true, handle: s.completeBackup},
		}},
		{pattern: "/v1/backup/{keyspace}/resolver", endpoints: []endpoint{
			{method: get, role: admin, wait: waitLong, params: []string{"sha256"}, handle: s.backupModule},
		}},
		{pattern: "/v1/backup/{keyspace}/read", endpoints: []endpoint{
			{method: post, role: admin, wait: waitLong, body: bodyBackup, handle: s.backupRead},
		}},
		{pattern: "/v1/restore/{keyspace}", endpoints: []endpoint{
			{method: post, role: admin, wait: waitLong, body: bodyBackup, isWrite: true, isChange: true, handle: s.restoreStep},
		}},
		{pattern: "/v1/restore/{keyspace}/objects", endpoints: []endpoint{
			{method: post, role: admin, wait: waitLong, params: []string{"id"}, body: bodyBackup, isWrite: true, handle: s.restoreObjects},
		}},
		{pattern: "/v1/restore/{keyspace}/receipts", endpoints: []endpoint{
			{method: post, role: admin, wait: waitLong, params: []string{"id"}, body: bodyBackup, isWrite: true, handle: s.restoreReceipts},
		}},
	}
}

func (s *Server) backupCatalog(c *request) error {
	catalog, err := s.opts.Backups.Catalog(c.context)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, catalog)
}

func (s *Server) completeBackup(c *request) error {
	var completion schema.BackupCompletion
	if err := c.decode(&completion); err != nil {
		return err
	}
	return c.noContent(s.opts.Backups.Complete(c.context, completion))
}

func (s *Server) backupModule(c *request) error {
	sha256, _ := c.query.get("sha256")
	if err := c.reserveModule(1 + encodingCopies); err != nil {
		return err
	}
	module, err := s.opts.Backups.Module(c.context, c.keyspace, sha256)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, module)
}

func (s *Server) backupRead(c *request) error {
	m, err := peerwire.Decode(peerwire.KindBackupRead, c.body)
	if err != nil {
		return badRequest("%v", err)
	}
	read := m.(*peerwire.BackupRead)
	c.continuesAudited = !startsKeyspace(read)
	return c.repeatUntilItFits(func() error {
		if err := c.growResponse(backupPageBytes); err != nil {
			return err
		}
		page, err := s.opts.Backups.Read(c.context, c.keyspace, read)
		if err != nil {
			return err
		}
		return c.setBody(defaultContentType, page.AppendTo(nil))
	})
}

// startsKeyspace reports whether m is the first read of a keyspace in a full or an incremental backup.
func startsKeyspace(m *peerwire.BackupRead) bool {
	startsTree := m.Mode == peerwire.BackupDigests || (m.Mode == peerwire.BackupScan && len(m.After) == 0)
	return startsTree && m.Tree.Partition == 0
}

func (s *Server) restoreStep(c *request) error {
	var req schema.RestoreRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	c.auditRestore(req)
	req.OwnModulesOnly = c.caller.allowsAllKeyspaces() != nil
	status, err := s.opts.Backups.Restore(c.context, c.keyspace, req)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, status)
}

func (s *Server) restoreObjects(c *request) error { return c.restoreEntries(s.opts.Backups.Load) }

func (s *Server) restoreReceipts(c *request) error {
	return c.restoreEntries(s.opts.Backups.LoadReceipts)
}

func (c *request) restoreEntries(load func(ctx context.Context, keyspace, restoreID string, m *peerwire.ObjectsPut) error) error {
	m, err := peerwire.Decode(peerwire.KindObjectsPut, c.body)
	if err != nil {
		return badRequest("%v", err)
	}
	id, _ := c.query.get("id")
	return c.noContent(load(c.context, c.keyspace, id, m.(*peerwire.ObjectsPut)))
}
