package jobs

// Is is the former name of SetState.
//
// Deprecated: Use [Job.SetState].
func (j *Job) Is(s State) { j.SetState(s) }
