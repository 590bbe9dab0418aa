package api

import (
	"bufio"
	"bytes"
	"fmt"
	"time"

	"github.com/valyala/fasthttp"
)

// dateHeader is an immutable response header that contains only Date.
//
// Last-Modified must not be later than Date (RFC 9110, section 8.8.2.1), but fasthttp's own Date is
// up to a second old and its setters ignore that field. Its parser keeps the field, so the server
// parses one header per second and copies it into the responses.
type dateHeader struct {
	unix   int64
	header fasthttp.ResponseHeader
}

// resetResponse clears the response and sets its Date.
func (s *Server) resetResponse(r *fasthttp.Response, now time.Time) {
	r.ResetBody()
	h := &r.Header
	d := s.date.Load()
	if d == nil || d.unix != now.Unix() {
		d = &dateHeader{unix: now.Unix()}
		h.CopyTo(&d.header) // for the server's NoDefault settings, which parsing keeps
		text := fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nDate: %s\r\nContent-Length: 0\r\n\r\n", fasthttp.AppendHTTPDate(nil, now))
		if err := d.header.Read(bufio.NewReader(bytes.NewReader(text))); err != nil {
			s.log.Error("failed to build the Date header", "err", err)
			return
		}
		d.header.SetProtocol(nil)
		d.header.SetStatusMessage(nil)
		d.header.Del("Content-Length")
		s.date.Store(d)
	}
	d.header.CopyTo(h)
}

// appendDate formats the time of a write for Last-Modified. It is capped at the response's Date,
// because the node that took the write may have a faster clock.
func (c *request) appendDate(dst []byte, ms uint64) []byte {
	t := timeOf(ms)
	if t.After(c.date) {
		t = c.date
	}
	return fasthttp.AppendHTTPDate(dst, t)
}

func (c *request) setLastModified(ms uint64) {
	var buf [len(time.RFC1123)]byte
	c.http.Response.Header.SetCanonical([]byte("Last-Modified"), c.appendDate(buf[:0], ms))
}
