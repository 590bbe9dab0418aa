package api

// A request reserves the memory of its body while that arrives, and the memory of its response while the
// coordinator reads the values. The reservation of the response lasts until fasthttp has written it, which
// client_timeout bounds. Package memory has the rules of the budget.
//
// Each response has a Content-Length or, in a watch, complete events. So a client can tell a response that was
// cut off from a whole one.

import (
	"errors"

	"github.com/valyala/fasthttp"

	"dynamo/internal/fair"
	"dynamo/node/replication/memory"
)

// encodingCopies is the number of copies of a JSON document that exist while it is encoded: that in the
// encoder's buffer, and the result.
const encodingCopies = 2

// requestMemory is a request's part of the memory budget.
type requestMemory struct {
	account memory.Account
	// body covers the request's body and what is decoded from it. It ends with the handler.
	body memory.Reservation
	// response covers the values that are read, and then the response that is made of them.
	response memory.Reservation
}

// openAccount must be called before the request reserves memory.
func (c *request) openAccount() {
	user := c.user
	if c.endpoint.open {
		// /metrics must work when memory is short. Its group is separate, because anybody may call it.
		user = fair.User{Kind: fair.Admin, Group: "probes"}
	}
	m := &c.memory
	m.account.Open(c.server.budget, user)
	m.account.Attach(&m.body)
	m.account.Attach(&m.response)
}

// reserveBody adds to the memory of the body. It waits as long as a request waits for a slot, so that reads, which
// queue for memory, cannot keep it from writes.
func (c *request) reserveBody(size int) error {
	return c.memory.body.Await(c.server.base, queueTimeout, size)
}

// handleWithinBudget calls the endpoint's handler, and reserves the memory of its response. A GET that does not
// fit waits for memory, and is handled again.
func (c *request) handleWithinBudget() error {
	// Watches and long polls repeat only their reads.
	isRepeatable := c.endpoint.method == get && c.resource.pattern != watchPattern && !c.query.has("wait")
	if !isRepeatable {
		return c.handleOnce()
	}
	return c.repeatUntilItFits(c.handleOnce)
}

func (c *request) handleOnce() error {
	err := c.endpoint.handle(c)
	if size := responseBytes(&c.http.Response); err == nil && size > c.memory.response.Size() {
		err = c.resizeResponse(size)
	}
	if isOutOfMemory(err) {
		c.server.resetResponse(&c.http.Response, c.server.opts.Now()) // drop the body, and headers such as the ETag
	}
	return err
}

// repeatUntilItFits calls attempt, and again after waiting whenever the response's memory is refused. The request
// gives up its slot while it waits, so that small requests can go on.
func (c *request) repeatUntilItFits(attempt func() error) error {
	hasSlot := true
	return c.memory.response.Run(c.context, fair.MaxWait(c.context), func() error {
		if !hasSlot {
			if err := c.acquireSlot(); err != nil {
				return err
			}
		}
		err := attempt()
		if isOutOfMemory(err) {
			c.slot.Release()
			hasSlot = false
		}
		return err
	})
}

// resizeResponse sets the memory of the response. It never fails for a request that may have changed something,
// whose client must learn the outcome.
func (c *request) resizeResponse(size int) error {
	if c.endpoint.isWrite || c.endpoint.isChange {
		c.memory.response.Force(size)
		return nil
	}
	return c.memory.response.Resize(size)
}

// growResponse adds to the memory of the response, as resizeResponse does.
func (c *request) growResponse(size int) error {
	return c.resizeResponse(c.memory.response.Size() + size)
}

// setBody sets a body that does not refer to the values from which it was made, and releases those.
func (c *request) setBody(contentType string, body []byte) error {
	if err := c.resizeResponse(cap(body)); err != nil {
		return err
	}
	c.http.Response.Header.SetContentType(contentType)
	c.http.Response.SetBodyRaw(body)
	return nil
}

// accountKey is the key of the user value that closes a request's account.
type accountKey struct{}

// releaseMemory releases all memory but that of the response, and arranges for that to be released once the
// response is sent or the connection fails. A watch closes its account together with its connection.
func (c *request) releaseMemory(err error) {
	m := &c.memory
	if c.http.Hijacked() || !m.account.HoldsBudget() {
		return
	}
	if err != nil || c.header.IsHead() || responseBytes(&c.http.Response) == 0 {
		_ = m.account.Close() // never fails
		return
	}
	c.body = nil // the user value keeps c alive
	m.body.Clear()
	if m.account.HoldsBudget() {
		c.http.SetUserValue(accountKey{}, &m.account) // fasthttp closes user values when it is done with a request
	}
}

// responseBytes returns the size of a response's body. Response.Body would copy a stream into memory.
func responseBytes(r *fasthttp.Response) int {
	if r.IsBodyStream() {
		return r.Header.ContentLength()
	}
	return len(r.Body())
}

func isOutOfMemory(err error) bool { return errors.Is(err, memory.ErrExhausted) }
