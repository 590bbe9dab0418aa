package reporting

import "dynamo/node/schema"

// minTransferBytes is the space above the watermark that one message of a transfer needs. A node refuses the write that
// would cross the watermark, so a disk that clients have filled often stays just above it.
const minTransferBytes = 2 << 20

// DiskFull reports whether a member refuses writes for lack of space, or has too little for a transfer.
func DiskFull(n schema.NodeHealth) bool {
	if n.HealthReport == nil || n.Disk.DiskSpace == nil {
		return false
	}
	return n.Disk.Full || n.Disk.FreeBytes-n.Disk.WatermarkBytes < minTransferBytes
}

// StallWarning describes a member whose report has a reason in Disk.Stalled.
func StallWarning(member, reason string) string {
	return "the disk of node " + member + " does not keep up, other nodes take its writes: " + reason
}
