package replica

import (
	"context"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

// readManyBytes is the size at which a reply to ReadMany ends.
const readManyBytes = 1 << 20

// serveReadMany answers the reads in order and stops before the first one that fails. It returns an
// error only if that is m.Reads[0], so the caller knows which key failed.
func (r *Replica) serveReadMany(ctx context.Context, m *wire.ReadMany) (wire.Message, error) {
	out, size := &wire.ReadManyReply{}, 0
	for i, read := range m.Reads {
		reply, err := r.serveRead(ctx, read)
		if err != nil {
			if i == 0 {
				return nil, err
			}
			break
		}
		out.Replies = append(out.Replies, reply)
		size += causal.UnpackedBytes(reply.Object)
		if size >= readManyBytes || ctx.Err() != nil {
			break
		}
	}
	return out, nil
}
