package coordinator

// Timestamps have milliseconds, and under lww or a rule such as latest they decide which write wins. So each further
// put or delete of a key needs a later millisecond than the write before it. Counting up from the present would
// reach into the future, and beat a write that another client makes after the batch has ended.
//
// A batch therefore lets those milliseconds pass first, and counts back from the present. Each timestamp then lies
// between the arrival of the batch and its response, as that of a single write does. The wait comes before all
// other work, so the caller needs to hold nothing during it that other batches share.
//
// Example: a batch with three puts of one key arrives at 100 ms. It waits until 102 ms, and then for a slot until
// 150 ms. The puts get the timestamps 148, 149 and 150.

import (
	"time"

	"dynamo/node/base/jobs"
)

// needsLaterTimestamp reports whether only its timestamp may order the write after the key's previous one.
func (w *batchWrite) needsLaterTimestamp() bool { return len(w.earlier) > 0 && !w.Operation }

// spanMs returns the number of milliseconds from the timestamp of a key's first write to that of its last.
func spanMs(writes []*batchWrite) (ms int) {
	for _, w := range writes {
		if w.needsLaterTimestamp() {
			ms++
		}
	}
	return ms
}

// spreadTimestamps sets backdateMs of the writes, and postpones those for which too little time has passed.
func (b batchWriter) spreadTimestamps(keys [][]*batchWrite) {
	passedMs := b.passedMs(keys)
	for _, writes := range keys {
		backdateMs := min(spanMs(writes), passedMs)
		for _, w := range writes {
			if w.needsLaterTimestamp() {
				backdateMs--
			}
			if backdateMs < 0 {
				w.postpone()
				continue
			}
			w.backdateMs = backdateMs
		}
	}
}

// passedMs returns how far back timestamps may lie. It waits for the clock if the caller has not done that.
func (b batchWriter) passedMs(keys [][]*batchWrite) int {
	if waited := b.options.Waited; waited != nil {
		return int(waited.Milliseconds())
	}
	longestMs := 0
	for _, writes := range keys {
		longestMs = max(longestMs, spanMs(writes))
	}
	if longestMs > 0 && !jobs.Pause(b.ctx, time.Duration(longestMs)*time.Millisecond) {
		return 0
	}
	return longestMs
}
