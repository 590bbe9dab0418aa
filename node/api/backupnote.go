package api

import (
	"net/url"
	"strconv"
	"strings"
	"time"

	"dynamo/node/schema"
)

const (
	headerBackup = "X-Dynamo-Backup"
	headerStored = "X-Dynamo-Stored"
)

// setBackupNote serves offline devices, whose requests all have sloppy=false. It must follow the request's writes,
// so that its time is not earlier than theirs.
func (c *request) setBackupNote() {
	note := c.server.opts.BackupNote
	if sloppy, _ := c.query.get("sloppy"); note == nil || sloppy != "false" {
		return
	}
	if n, ok := note(c.keyspace); ok {
		c.setHeader(headerBackup, encodeBackupNote(n))
	}
}

// encodeBackupNote returns the header in the form of a query, with times in milliseconds.
func encodeBackupNote(n schema.BackupNote) string {
	ms := func(t time.Time) string { return strconv.FormatInt(max(t.UnixMilli(), 0), 10) }
	var text strings.Builder
	text.WriteString("era=" + url.QueryEscape(n.ID) + "&now=" + ms(n.Now) + "&backup=" + ms(n.LastBackup) + "&format=" + itoa(n.Format))
	if len(n.Origins) > 0 {
		text.WriteString("&restored=" + ms(n.RestorePoint))
	}
	for _, o := range n.Origins {
		text.WriteString("&from=" + url.QueryEscape(o.Era) + "." + ms(o.Started))
		if o.IsRollback {
			text.WriteString(".rollback")
		}
	}
	return text.String()
}
