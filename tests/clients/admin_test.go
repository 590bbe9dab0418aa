package clients

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"dynamo/client"
	"dynamo/node/schema"
)

// runAdmin runs a command for keyspaces or resolvers. The result has the fields of the response.
func (d *goDriver) runAdmin(ctx context.Context, c *client.Client, cmd command, r result) (err error) {
	var response any
	var values [][]byte
	for _, v := range cmd.Values {
		values = append(values, []byte(v))
	}
	switch cmd.Op {
	case "keyspaces":
		var all []schema.KeyspaceInfo
		all, err = c.Keyspaces(ctx)
		r["listed"] = slices.ContainsFunc(all, func(k schema.KeyspaceInfo) bool { return k.Name == cmd.KS })
	case "trash":
		var trash schema.Trash
		trash, err = c.Trash(ctx)
		r["listed"] = slices.ContainsFunc(trash.Keyspaces, func(k schema.TrashedKeyspace) bool { return k.Name == cmd.KS })
	case "keyspace":
		response, err = c.Keyspace(ctx, cmd.KS)
	case "putKeyspace":
		response, err = c.PutKeyspace(ctx, cmd.KS, cmd.Options)
	case "createKeyspace":
		response, err = c.CreateKeyspace(ctx, cmd.KS, cmd.Options)
	case "updateKeyspace":
		response, err = c.UpdateKeyspace(ctx, cmd.KS, cmd.Options)
	case "deleteKeyspace":
		err = c.DeleteKeyspace(ctx, cmd.KS)
	case "purgeKeyspace":
		err = c.PurgeKeyspace(ctx, cmd.KS, 0)
	case "undeleteKeyspace":
		response, err = c.UndeleteKeyspace(ctx, cmd.KS, client.UndeleteOptions{})
	case "uploadResolver":
		response, err = d.upload(ctx, c, cmd, values)
	case "resolverStatus":
		response, err = c.ResolverStatus(ctx, cmd.KS)
	case "resolverSource":
		response, err = c.ResolverSource(ctx, cmd.KS, cmd.Version)
	case "rollbackResolver":
		response, err = c.RollbackResolver(ctx, cmd.KS, cmd.Version)
	case "removeResolver":
		err = c.RemoveResolver(ctx, cmd.KS)
	case "releaseResolver":
		response, err = c.ReleaseResolver(ctx, cmd.KS)
	case "startShadow":
		response, err = c.StartShadow(ctx, cmd.KS, d.uploaded)
	case "shadowStatus":
		response, err = c.ShadowStatus(ctx, cmd.KS)
	case "stopShadow":
		err = c.StopShadow(ctx, cmd.KS)
	case "promoteResolver":
		response, err = c.PromoteResolver(ctx, cmd.KS, client.PromoteOptions{Candidate: d.candidate(cmd), Check: cmd.Check})
	case "checkResolver":
		response, err = c.CheckResolver(ctx, cmd.KS, d.candidate(cmd), values)
	case "tryResolver":
		merge := schema.TryRequest{Ancestor: &schema.TrySibling{Value: []byte(cmd.Base)}}
		for _, v := range values {
			merge.Siblings = append(merge.Siblings, schema.TrySibling{Value: v})
		}
		var merged schema.TryResult
		merged, err = c.TryResolver(ctx, cmd.KS, d.candidate(cmd), merge)
		r["value"] = string(merged.Value)
	default:
		return errors.ErrUnsupported
	}
	if err != nil {
		return err
	}
	var fields result
	encoded, _ := json.Marshal(response) // it was decoded from JSON
	err = json.Unmarshal(encoded, &fields)
	maps.Copy(r, fields)
	return err
}

func (d *goDriver) candidate(cmd command) string {
	if cmd.Candidate {
		return d.uploaded
	}
	return ""
}

func (d *goDriver) upload(ctx context.Context, c *client.Client, cmd command, samples [][]byte) (schema.ResolverUpload, error) {
	u := client.Upload{Builtin: cmd.Builtin, Samples: samples, Check: cmd.Check, Candidate: cmd.Candidate}
	for text, field := range map[*string]*[]byte{&cmd.Rules: &u.Rules, &cmd.Script: &u.Script, &cmd.Module: &u.Module, &cmd.Config: &u.Config} {
		if *text != "" {
			*field = []byte(*text)
		}
	}
	if cmd.Value != "" {
		u.Operations = []schema.SampleOperation{{Body: []byte(cmd.Value)}}
	}
	response, err := c.UploadResolver(ctx, cmd.KS, u)
	if err == nil {
		d.uploaded = response.SHA256
	}
	return response, err
}

// runBatch describes each item's result by its value, its error, "ok" or "replayed".
func runBatch(ctx context.Context, c *client.Client, cmd command, r result) {
	ops := map[string]client.BatchOp{"get": client.BatchGet, "put": client.BatchPut, "delete": client.BatchDelete, "apply": client.BatchApply}
	var items []client.BatchItem
	for _, i := range cmd.Items {
		item := client.BatchItem{
			Op: ops[i.Op], Key: i.Key, ContentType: i.Type, IdempotencyKey: i.IdempotencyKey, Context: i.RawContext,
			TTL: time.Duration(i.TTL * float64(time.Second)),
		}
		if i.Key == "binary" {
			item.Key = "\xff"
		}
		if i.Value != "" {
			item.Value = []byte(i.Value)
		}
		if i.Meta != nil {
			item.Meta = *i.Meta
		}
		items = append(items, item)
	}
	results, err := c.Batch(ctx, cmd.KS, items, client.BatchOptions{FirstAttempt: cmd.firstAttempt(), IdempotencyKey: cmd.IdempotencyKey, NoRetry: cmd.NoRetry, Strict: cmd.Strict})
	outcomes := []string{}
	for i, item := range results {
		outcome := "ok"
		switch {
		case item.Err != nil:
			outcome = errorCode(item.Err)
		case item.Replayed:
			outcome = "replayed"
		case items[i].Op == client.BatchGet:
			outcome = "=" + string(item.Value.Bytes)
			describe(item.Value, r)
		}
		outcomes = append(outcomes, outcome)
	}
	r["results"], r["failed"], r["maybeStored"] = outcomes, err != nil, client.MaybeStored(err)
}
