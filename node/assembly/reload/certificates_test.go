package reload

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/tests/testcerts"
)

func TestPlaintextWarning(t *testing.T) {
	self := config.Node{ID: "n1", HTTP: "192.0.2.1:1", Peer: "192.0.2.1:2", Gossip: "127.0.0.1:3"}
	var log strings.Builder
	o := CertificateOptions{File: &config.Cluster{Secret: "s"}, Self: self, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	if _, err := WatchCertificates(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if want := `unencrypted="tokens and values of clients (tls.http)"`; !strings.Contains(log.String(), want) {
		t.Errorf("%s is missing in:\n%s", want, &log)
	}
}

func TestExpiryWarning(t *testing.T) {
	source := testcerts.New(t, time.Now).Source("n1")
	w := CertificateWatcher{Certificates: []*Certificate{{Source: source, Name: "node"}}}
	for daysLeft, want := range map[int]int{31: 0, 29: 1, -1: 1} {
		w.opts.Now = func() time.Time { return source.Expiry().AddDate(0, 0, -daysLeft) }
		if got := w.Warnings(); len(got) != want {
			t.Errorf("with %d days left: got %q, want %d warnings", daysLeft, got, want)
		}
	}
}
