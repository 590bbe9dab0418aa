package disk

import "fmt"

// FormatError reports an intact file in a format that this release cannot read.
type FormatError struct {
	Path string
	// Found is the file's format version, and Known the closest supported one.
	Found, Known int
}

// Error implements error.
func (e *FormatError) Error() string {
	if e.Found > e.Known {
		return fmt.Sprintf("%s was written by a newer release (format %d, this release reads up to %d); nothing was changed: start the newer release again", e.Path, e.Found, e.Known)
	}
	return fmt.Sprintf("%s was written by a release that is too old for this one (format %d, this release reads from %d on); nothing was changed: "+
		"start each release in between once", e.Path, e.Found, e.Known)
}
