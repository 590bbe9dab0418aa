package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"sync/atomic"

	"dynamo/internal/subprocess"
)

// driver is a caller in another language: a program in tools/peers/drivers, which reads calls as lines of JSON,
// starts each at once, and prints the replies in any order. So all clients share one load and one check.
type driver struct {
	cmd    *exec.Cmd
	lastID atomic.Int64
	// waiting maps the ID of each call in progress to the channel for its reply.
	waiting sync.Map
	// ended is closed once no more replies can be read, and readErr is set.
	ended   chan struct{}
	readErr error
	mu      struct {
		sync.Mutex
		calls *json.Encoder
	}
}

type driverCall struct {
	call
	ID       int64  `json:"id"`
	Keyspace string `json:"keyspace"`
	ETag     string `json:"etag"`
}

type driverReply struct {
	ID      int64  `json:"id"`
	ETag    string `json:"etag"`
	Found   bool   `json:"found"`
	Inexact string `json:"inexact"`
	Error   string `json:"error"`
	Code    string `json:"code"`
}

// driverCommand returns a command that must run in the root of the repository.
func driverCommand(client string, endpoints []string) *exec.Cmd {
	if client == typeScriptClient {
		return exec.Command("node", append([]string{"tools/peers/drivers/driver.mjs"}, endpoints...)...)
	}
	cmd := exec.Command("python3", append([]string{"-B", "tools/peers/drivers/driver.py", client}, endpoints...)...)
	cmd.Env = append(cmd.Environ(), "PYTHONPATH=client/python")
	return cmd
}

func startDriver(cmd *exec.Cmd, stderr io.Writer) (*driver, error) {
	calls, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	replies, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = stderr
	subprocess.Isolate(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &driver{cmd: cmd, ended: make(chan struct{})}
	d.mu.calls = json.NewEncoder(calls)
	go d.readReplies(json.NewDecoder(replies))
	return d, nil
}

func (d *driver) readReplies(replies *json.Decoder) {
	defer close(d.ended)
	for {
		var r driverReply
		if d.readErr = replies.Decode(&r); d.readErr != nil {
			return
		}
		if waiter, ok := d.waiting.LoadAndDelete(r.ID); ok {
			waiter.(chan driverReply) <- r
		}
	}
}

func (d *driver) call(ctx context.Context, c call) (reply, error) {
	id, replied := d.lastID.Add(1), make(chan driverReply, 1)
	d.waiting.Store(id, replied)
	d.mu.Lock()
	err := d.mu.calls.Encode(driverCall{call: c, ID: id, Keyspace: c.keyspace(), ETag: c.version.etag})
	d.mu.Unlock()
	if err != nil {
		return reply{}, fmt.Errorf("failed to write to the driver: %w", err)
	}
	select {
	case r := <-replied:
		return r.decode()
	case <-d.ended:
		return reply{}, fmt.Errorf("failed to read from the driver: %w", d.readErr)
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}

func (r driverReply) decode() (reply, error) {
	switch {
	case r.Code == "precondition_failed":
		return reply{}, errConflict
	case r.Error != "":
		return reply{}, fmt.Errorf("driver: %s", r.Error)
	}
	return reply{version: version{etag: r.ETag}, found: r.Found, inexact: r.Inexact}, nil
}

func (d *driver) close() {
	_ = d.cmd.Process.Kill() // fails only if it has exited
	_ = d.cmd.Wait()         // reports the signal
	<-d.ended
}
