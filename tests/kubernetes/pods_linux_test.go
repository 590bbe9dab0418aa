package kubernetes

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"dynamo/internal/assert"
)

const nodePods = "app.kubernetes.io/component=node"

type pod struct {
	Metadata struct{ Name, UID, DeletionTimestamp string }
	Status   struct {
		PodIP             string
		ContainerStatuses []struct {
			Ready        bool
			RestartCount int
			State        struct {
				Terminated struct {
					ExitCode        int
					Reason, Message string
				}
			}
		}
	}
}

func podName(i int) string { return fmt.Sprint("dynamo-", i) }

func (p pod) ready() bool {
	containers := p.Status.ContainerStatuses
	return p.Metadata.DeletionTimestamp == "" && len(containers) > 0 && containers[0].Ready
}

// pods returns the pods of the nodes by name.
func (c cluster) pods() map[string]pod {
	var list struct{ Items []pod }
	assert.OK(c.t, c.call("GET", core+"/pods?labelSelector="+nodePods, "", &list))
	byName := map[string]pod{}
	for _, p := range list.Items {
		byName[p.Metadata.Name] = p
	}
	return byName
}

// expectNoRestart checks that a change leaves the first three pods running.
func (c cluster) expectNoRestart(change func()) {
	c.t.Helper()
	before := c.pods()
	change()
	after := c.pods()
	for i := range 3 {
		if name := podName(i); after[name].Metadata != before[name].Metadata {
			c.t.Errorf("%s was restarted", name)
		}
	}
}

// watchExits fails the test if a node exits by itself, fails its liveness probe, or does not stop gracefully.
func (c cluster) watchExits() {
	watch := exec.CommandContext(c.t.Context(), "kubectl", "get", "pods", "--namespace", namespace, "--selector", nodePods, "--watch", "--output=json")
	out, err := watch.StdoutPipe()
	assert.OK(c.t, err)
	assert.OK(c.t, watch.Start())
	var wg sync.WaitGroup
	c.t.Cleanup(wg.Wait)
	wg.Go(func() {
		decoder := json.NewDecoder(out)
		for {
			var p pod
			if decoder.Decode(&p) != nil {
				break
			}
			for _, status := range p.Status.ContainerStatuses {
				if status.RestartCount > 0 || status.State.Terminated.ExitCode != 0 {
					c.t.Errorf("the container of %s has failed: %+v", p.Metadata.Name, status)
				}
			}
		}
		_ = watch.Wait() // it is killed when the test ends
	})
}

// restart deletes pods together, and waits only until their successors are ready.
func (c cluster) restart(names ...string) {
	c.kubectl(slices.Concat([]string{"delete", "pod"}, names)...)
	for _, name := range names {
		eventually(c.t, name+" is ready again", func() error {
			if p := c.pods()[name]; !p.ready() {
				return fmt.Errorf("got %+v", p)
			}
			return nil
		})
	}
}

// loseVolume gives the next pod of a name an empty volume.
func (c cluster) loseVolume(name string) {
	c.kubectl("delete", "pvc", "data-"+name, "--wait=false")
}

// dropPackets makes a pod drop its traffic with the addresses that match an expression of nftables. The
// rules are in the pod's network namespace.
func (c cluster) dropPackets(name, addresses string) (heal func()) {
	// This process sees only the processes of the cluster.
	pid := strings.TrimSpace(run(c.t, "pgrep", "--oldest", "--full", "^/dynamo serve .*--node="+name+" "))
	nft := func(commands string) { run(c.t, "nsenter", "--target", pid, "--net", "nft", commands) }
	nft(fmt.Sprintf(`table ip fault {
		chain incoming { type filter hook input priority 0; iifname eth0 ip saddr %[1]s drop; }
		chain outgoing { type filter hook output priority 0; oifname eth0 ip daddr %[1]s drop; }
	}`, addresses))
	return func() { nft("delete table ip fault") }
}
