package kubernetes

import (
	"fmt"
	"os"
	"regexp"
)

// forgetUnansweredConnections waits until the kernel has forgotten the unanswered connections to the Service.
// For two minutes, it sends a new connection from the same source port to the same pod, even if that pod is gone.
// The requests that fail meanwhile are thus an effect of the earlier step.
func (r *release) forgetUnansweredConnections(nextStep string) {
	unanswered := regexp.MustCompile(`SYN_SENT src=\S+ dst=198\.51\.100\.\d+ sport=\d+ dport=7101 .*`) // the Services of cluster.sh
	check := func() error {
		table, err := os.ReadFile("/proc/net/nf_conntrack")
		if err != nil {
			r.t.Logf("not waiting for unanswered connections: %v", err)
			return nil
		}
		if entry := unanswered.Find(table); entry != nil {
			return fmt.Errorf("got %s", entry)
		}
		return nil
	}
	if check() == nil {
		return
	}
	eventually(r.t, "the kernel forgets unanswered connections", check)
	r.checkLoad("before "+nextStep, retried)
}
