package platform

import (
	"context"
	"errors"
	"net"
	"time"
)

// NotifyTimeout is the maximum time that "systemctl start" waits for a running node to become
// ready. A new node is not ready until an administrator adds it to the cluster, and systemd would
// kill it if it never reported.
const NotifyTimeout = 30 * time.Second

// NotifyStarted tells systemd that the service has started, once ready is closed or after timeout.
// socket is $NOTIFY_SOCKET, which is empty outside a unit with Type=notify; see sd_notify(3).
func NotifyStarted(ctx context.Context, socket string, ready <-chan struct{}, timeout time.Duration) error {
	if socket == "" {
		return nil
	}
	select {
	case <-ctx.Done():
		return nil
	case <-ready:
	case <-time.After(timeout):
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	// A write blocks while the receiver's queue is full, and must not delay a shutdown.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, err = conn.Write([]byte("READY=1\n"))
	return errors.Join(err, conn.Close())
}
