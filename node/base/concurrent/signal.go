package concurrent

// Signal wakes a goroutine that receives from it. A notification is kept until it is received, so none
// is missed while the receiver is busy. Several notifications in that time count as one.
type Signal chan struct{}

// NewSignal returns a Signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
