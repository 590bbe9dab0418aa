package kubernetes

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/internal/assert"
)

// gateway is the address of the test on the pods' network, and of their DNS server.
const gateway = "192.0.2.1"

func shell(format string, args ...any) error {
	script := fmt.Sprintf(format, args...)
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// network is the pods' bridge, with their Services and a caching DNS server. It takes both from the
// EndpointSlices that Kubernetes derives from the chart's Services.
type network struct {
	api *controlPlane
	mu  struct {
		sync.Mutex
		// services has the ready addresses by Service name. records has the data of the DNS answers.
		services map[string][]string
		records  map[question][][]byte
		cache    map[question]cached
		// frozen keeps cached answers from expiring.
		frozen bool
	}
}

type question struct {
	name string
	kind uint16
}

type cached struct {
	records [][]byte
	since   time.Time
}

const (
	typeA, typeSRV = 1, 33
	// cacheTime is the default of CoreDNS.
	cacheTime = 5 * time.Second
	domain    = "." + namespace + ".svc.cluster.local"
)

func startNetwork(ctx context.Context, api *controlPlane, wg *sync.WaitGroup) *network {
	assert.OK(api.t, shell(`ip link add br0 address 02:00:00:00:00:01 type bridge; ip addr add %s/24 dev br0; ip link set br0 up`, gateway))
	conn, err := net.ListenPacket("udp", gateway+":53")
	assert.OK(api.t, err)
	n := &network{api: api}
	n.mu.cache = map[question]cached{}
	context.AfterFunc(ctx, func() { conn.Close() })
	wg.Go(func() { n.serveDNS(conn) })
	wg.Go(func() {
		for pause(ctx, 250*time.Millisecond) {
			n.readEndpoints()
		}
	})
	return n
}

func (n *network) readEndpoints() {
	var list struct {
		Items []struct {
			Metadata  metadata
			Ports     []struct{ Name string }
			Endpoints []struct {
				Addresses  []string
				Hostname   string
				Conditions struct{ Ready bool }
			}
		}
	}
	if n.api.call("GET", "/apis/discovery.k8s.io/v1/namespaces/"+namespace+"/endpointslices", "", &list) != nil {
		return // until the next poll
	}
	services, records := map[string][]string{}, map[question][][]byte{}
	for _, slice := range list.Items {
		service := slice.Metadata.Labels["kubernetes.io/service-name"]
		for _, e := range slice.Endpoints {
			if !e.Conditions.Ready {
				continue
			}
			add := func(q question, data []byte) { records[q] = append(records[q], data) }
			ip, host := net.ParseIP(e.Addresses[0]).To4(), e.Hostname+"."+service+domain
			services[service] = append(services[service], e.Addresses[0])
			add(question{service + domain, typeA}, ip) // in place of the Service's virtual address
			if e.Hostname == "" {
				continue
			}
			add(question{host, typeA}, ip)
			for _, port := range slice.Ports {
				add(question{"_" + port.Name + "._tcp." + service + domain, typeSRV}, appendName(make([]byte, 6), host))
			}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.services, n.mu.records = services, records
}

// endpoints returns the addresses to which the clients' Service sends requests.
func (n *network) endpoints() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(slices.Values(n.mu.services["dynamo"]))
}

// freeze caches the present address of every pod until thaw is called. That is the worst case of a
// cache of 30 s, however slow the machine is.
func (n *network) freeze() (thaw func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.frozen = true
	for q, records := range n.mu.records {
		n.mu.cache[q] = cached{records, time.Now()}
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.mu.frozen = false
	}
}

func (n *network) lookup(q question) [][]byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	if q.name == "dynamo"+domain { // the virtual address never changes
		return n.mu.records[q]
	}
	if c, ok := n.mu.cache[q]; !ok || (!n.mu.frozen && time.Since(c.since) > cacheTime) {
		n.mu.cache[q] = cached{n.mu.records[q], time.Now()}
	}
	return n.mu.cache[q].records
}

// serveDNS answers the well-formed queries of Go's resolver (RFC 1035, section 4.1).
func (n *network) serveDNS(conn net.PacketConn) {
	query := make([]byte, 1500)
	for {
		_, from, err := conn.ReadFrom(query)
		if err != nil {
			return
		}
		var labels []string
		at := 12
		for ; query[at] > 0; at += int(query[at]) + 1 {
			labels = append(labels, string(query[at+1:][:query[at]]))
		}
		kind := query[at+1 : at+3]
		records := n.lookup(question{strings.Join(labels, "."), binary.BigEndian.Uint16(kind)})
		reply := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, byte(len(records)), 0, 0, 0, 0}, query[12:at+5])
		for _, data := range records {
			reply = slices.Concat(reply, []byte{0xc0, 12}, kind, []byte{0, 1, 0, 0, 0, 5, 0, byte(len(data))}, data)
		}
		_, _ = conn.WriteTo(reply, from) // the pod may be gone
	}
}

func appendName(b []byte, name string) []byte {
	for label := range strings.SplitSeq(name, ".") {
		b = append(append(b, byte(len(label))), label...)
	}
	return append(b, 0)
}
