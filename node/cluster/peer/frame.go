package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"dynamo/node/model/wire"
)

// protocolVersion is the version byte of every frame.
const protocolVersion = 1

const (
	lengthBytes      = 4
	replyHeadBytes   = 1 + 1 + 8
	requestHeadBytes = replyHeadBytes + 4
	readChunkBytes   = 256 << 10
	maxPooledBytes   = 256 << 10
	connBufferBytes  = 64 << 10
	writePartBytes   = 256 << 10
)

var (
	errFrameTooLong  = errors.New("frame longer than allowed")
	errFrameTooShort = errors.New("frame too short")
	errVersion       = errors.New("frame of another protocol version")
)

// frame is a received frame. The decoded message takes ownership of the payload.
type frame struct {
	kind    wire.Kind
	id      uint64
	timeout time.Duration
	payload []byte
}

// appendRequest appends a request frame. A timeout of 0 means no deadline.
func appendRequest(dst []byte, id uint64, timeout time.Duration, m wire.Message) []byte {
	head := binary.BigEndian.AppendUint32(appendHead(dst, id, m.Kind()), timeoutMillis(timeout))
	return finishFrame(head, len(dst), m)
}

// appendReply appends a reply frame.
func appendReply(dst []byte, id uint64, m wire.Message) []byte {
	return finishFrame(appendHead(dst, id, m.Kind()), len(dst), m)
}

func appendHead(dst []byte, id uint64, kind wire.Kind) []byte {
	dst = append(dst, 0, 0, 0, 0, protocolVersion, byte(kind))
	return binary.BigEndian.AppendUint64(dst, id)
}

// finishFrame appends the payload and sets the length of the frame that begins at start.
func finishFrame(dst []byte, start int, m wire.Message) []byte {
	dst = m.AppendTo(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(min(len(dst)-start-lengthBytes, math.MaxUint32)))
	return dst
}

// setFrameID sets the request ID of the frame at the start of b.
func setFrameID(b []byte, id uint64) { binary.BigEndian.PutUint64(b[lengthBytes+2:], id) }

// timeoutMillis rounds up, so that only the absence of a deadline is 0.
func timeoutMillis(d time.Duration) uint32 {
	if d < 0 {
		return 1
	}
	d = min(d, math.MaxUint32*time.Millisecond)
	return uint32((d + time.Millisecond - 1) / time.Millisecond)
}

// readFrame reads a request or reply frame. The stream is unusable after an error.
func readFrame(r *bufio.Reader, request bool, maxBytes int) (frame, error) {
	head := lengthBytes + replyHeadBytes
	if request {
		head = lengthBytes + requestHeadBytes
	}
	h, err := r.Peek(head)
	if err != nil {
		if len(h) > 0 && err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, err
	}
	length := int64(binary.BigEndian.Uint32(h))
	switch {
	case h[4] != protocolVersion:
		return frame{}, fmt.Errorf("%w: %d", errVersion, h[4])
	case length < int64(head-lengthBytes):
		return frame{}, errFrameTooShort
	case length > int64(maxBytes):
		return frame{}, fmt.Errorf("%w: %d bytes", errFrameTooLong, length)
	}
	f := frame{kind: wire.Kind(h[5]), id: binary.BigEndian.Uint64(h[6:])}
	if request {
		f.timeout = time.Duration(binary.BigEndian.Uint32(h[14:])) * time.Millisecond
	}
	if _, err := r.Discard(head); err != nil {
		return frame{}, err
	}
	f.payload, err = readPayload(r, int(length)-(head-lengthBytes))
	return f, err
}

// readPayload reads n bytes. The buffer grows as bytes arrive, so a false length cannot force a
// large allocation.
func readPayload(r io.Reader, n int) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	b := make([]byte, min(n, readChunkBytes))
	have := 0
	for {
		if _, err := io.ReadFull(r, b[have:]); err != nil {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
		if have = len(b); have == n {
			return b, nil
		}
		more := min(n-have, have)
		b = slices.Grow(b, more)[:have+more]
	}
}

// bufferPool recycles buffers for outgoing frames. It drops large ones so that a burst of large
// values does not pin memory.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) get() *[]byte {
	if b, ok := p.pool.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, 2<<10)
	return &b
}

func (p *bufferPool) put(b *[]byte) {
	if cap(*b) <= maxPooledBytes {
		*b = (*b)[:0]
		p.pool.Put(b)
	}
}
