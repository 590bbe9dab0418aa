package gossip

import (
	"context"
	"log"
	"log/slog"
	"strings"

	"dynamo/internal/logrepeat"
)

// libraryLog converts memberlist's log lines ("[WARN] memberlist: text from=address") to slog
// records. Its errors usually mean that a peer is down, so they become warnings. Its per-packet
// messages about a wrong cluster or secret become errors that name the cause.
type libraryLog struct{ log *slog.Logger }

func newLibraryLog(l *slog.Logger) *log.Logger {
	return log.New(&libraryLog{log: l}, "", 0)
}

// Write implements io.Writer; p is one line.
func (l *libraryLog) Write(p []byte) (int, error) {
	level, text := splitLevel(strings.TrimSpace(string(p)))
	remote := remoteOf(text)
	switch {
	case remote == "": // not about an incoming message
	case strings.Contains(text, "unacceptable label"):
		level = slog.LevelDebug
		l.log.Error("refused gossip from another cluster", "remote", remote, "cluster", foreignCluster(text))
	case secretMismatch(text):
		level = slog.LevelDebug
		l.log.Error("refused a gossip packet that cannot be decrypted: the sender has another secret or none", "remote", remote, "err", text)
	}
	if strings.Contains(text, "ignoring alive message") || strings.Contains(text, "Conflicting address") {
		level = slog.LevelDebug // already logged by the delegate
	}
	logrepeat.By(l.log, logrepeat.WithoutDigits(text)).Log(context.Background(), level, "memberlist", "text", text)
	return len(p), nil
}

// secretMismatch reports whether a memberlist message indicates a different or missing secret.
func secretMismatch(text string) bool {
	for _, part := range []string{
		"no installed keys could decrypt", "Decrypt packet failed", "encryption is configured but remote state is not encrypted",
		"remote state is encrypted and encryption is not configured",
	} {
		if strings.Contains(text, part) {
			return true
		}
	}
	return false
}

// splitLevel parses the level of a line and strips it along with the "memberlist: " prefix.
func splitLevel(line string) (slog.Level, string) {
	level := slog.LevelInfo
	if strings.HasPrefix(line, "[") {
		if name, rest, ok := strings.Cut(line[1:], "]"); ok {
			switch name {
			case "DEBUG":
				level = slog.LevelDebug
			case "WARN", "ERR", "ERROR":
				level = slog.LevelWarn
			}
			line = rest
		}
	}
	return level, strings.TrimPrefix(strings.TrimSpace(line), "memberlist: ")
}

// remoteOf finds the address at the end of a line; "" if there is none.
func remoteOf(text string) string {
	_, from, _ := strings.Cut(text, "from=")
	from, _, _ = strings.Cut(from, " ")
	return from
}

// foreignCluster finds the cluster's name in the label that the library quotes.
func foreignCluster(text string) string {
	_, label, _ := strings.Cut(text, "unacceptable label \"")
	label, _, _ = strings.Cut(label, "\"")
	name, ok := strings.CutPrefix(label, labelPrefix)
	if !ok {
		return "unknown"
	}
	return name
}
