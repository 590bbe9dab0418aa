//go:build !simulator

package host

// built is empty without the simulator build tag; see embed.go.
const built = ""
