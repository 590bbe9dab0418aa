package memory

import (
	"context"
	"errors"
	"time"
)

// Reservation is the memory for one purpose of a request, such as its body or one read. It is safe for
// concurrent use. A nil Reservation has no limit, so that callers without a budget can pass none.
type Reservation struct {
	account *Account
	// The account's lock guards the other fields. The reservation takes max(used, prepaid) of the account.
	used int
	// prepaid is the memory that Run has waited for, and that the next attempt is sure to get.
	prepaid int
	// refused is the largest size that the reservation could not reach in the current attempt, or 0.
	refused int
}

// Reserve adds n bytes. It never waits, and fails with [ErrExhausted] if they are not available.
func (r *Reservation) Reserve(n int) error {
	if r == nil {
		return nil
	}
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	return r.resizeLocked(r.used+n, false)
}

// Release gives n bytes back.
func (r *Reservation) Release(n int) {
	_ = r.Reserve(-n) // shrinking cannot fail
}

// Resize sets the size to n bytes. It can fail like Reserve if that is more than now.
func (r *Reservation) Resize(n int) error {
	if r == nil {
		return nil
	}
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	return r.resizeLocked(n, false)
}

// Clear gives all bytes back.
func (r *Reservation) Clear() {
	_ = r.Resize(0) // shrinking cannot fail
}

// Force is like Resize, but exceeds the budget if necessary. It is for the response to a write that is
// already stored. The user gets no further memory until the excess is released.
func (r *Reservation) Force(n int) {
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	_ = r.resizeLocked(n, true) // cannot fail with force
}

// MoveTo hands n bytes over to another reservation of the same account.
func (r *Reservation) MoveTo(other *Reservation, n int) {
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	r.used -= n
	r.prepaid = max(r.prepaid-n, 0)
	before := max(other.used, other.prepaid)
	other.used += n
	r.account.changeLocked(max(other.used, other.prepaid)-before-n, false) // other may have prepaid the bytes
}

// Size returns the reserved bytes.
func (r *Reservation) Size() int {
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	return r.used
}

// Err returns the error of a Reserve or Resize that has failed in the current attempt, or nil.
func (r *Reservation) Err() error {
	if r == nil {
		return nil
	}
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	if r.refused > 0 {
		return Exhausted()
	}
	return nil
}

func (r *Reservation) resizeLocked(n int, force bool) error {
	change := max(n, r.prepaid) - max(r.used, r.prepaid)
	if !r.account.changeLocked(change, force) {
		r.refused = max(r.refused, n)
		return Exhausted()
	}
	r.used = n
	return nil
}

// Run calls attempt, which reserves memory in r as it learns how much it needs. If that fails with
// [ErrExhausted], the attempt must drop what it has read. Run then clears r, waits for the memory, and
// calls attempt again. It gives up when maxWait has passed since the first failure, or when ctx ends.
//
// The size of a value is known only after it has been read. Waiting with the value in hand would use the
// very memory that is missing, so it is read twice instead.
func (r *Reservation) Run(ctx context.Context, maxWait time.Duration, attempt func() error) error {
	err := attempt()
	if r == nil || !errors.Is(err, ErrExhausted) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	defer r.dropPrepaid()
	for wanted := 0; errors.Is(err, ErrExhausted); err = attempt() {
		// An attempt stops at its first failure, and may need far more. Doubling keeps the attempts few.
		wanted = max(r.restart(), 2*wanted)
		if r.prepay(ctx, wanted) != nil {
			return err
		}
	}
	return err
}

// Await is like Reserve, but waits for the bytes until maxWait has passed or ctx ends. It must not be called
// during Run.
func (r *Reservation) Await(ctx context.Context, maxWait time.Duration, n int) error {
	err := r.Reserve(n)
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	if r.account.await(ctx, n) != nil {
		return err
	}
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	r.used += n
	r.refused = 0
	return nil
}

// restart empties the reservation, and returns the size that the last attempt has asked for.
func (r *Reservation) restart() (wanted int) {
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	r.account.changeLocked(-max(r.used, r.prepaid), false)
	wanted = r.refused
	r.used, r.prepaid, r.refused = 0, 0, 0
	return wanted
}

// prepay waits for n bytes for an empty reservation.
func (r *Reservation) prepay(ctx context.Context, n int) error {
	if err := r.account.await(ctx, n); err != nil {
		return err
	}
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	r.prepaid = n
	return nil
}

// dropPrepaid gives back the prepaid bytes that were not used.
func (r *Reservation) dropPrepaid() {
	r.account.mu.Lock()
	defer r.account.mu.Unlock()
	r.account.changeLocked(r.used-max(r.used, r.prepaid), false)
	r.prepaid = 0
}
