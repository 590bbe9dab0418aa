package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// wan emulates a network of data centres. Each node has its own network namespace. This process
// forwards and delays the packets between them, so no netem kernel module is needed. Client traffic
// is not delayed.
type wan struct {
	zones []string
	// delay returns the one-way delay between two zones.
	delay func(from, to string) time.Duration
	ports []*os.File // one TUN device per node, then one for the clients
	cuts  atomic.Pointer[map[[2]int]bool]
	wg    sync.WaitGroup
	// sent counts the bytes that went from one zone to another.
	sent atomic.Int64
}

// delayedPacket is a packet in flight.
type delayedPacket struct {
	due    time.Time
	packet []byte
}

// intraZoneDelay is the one-way delay between two nodes of the same zone.
const intraZoneDelay = 500 * time.Microsecond

func newWAN(zones []string, delay func(from, to string) time.Duration) (*wan, error) {
	f := &wan{zones: zones, delay: delay}
	f.cuts.Store(&map[[2]int]bool{})
	if err := f.setUp(); err != nil {
		f.close()
		return nil, err
	}
	f.forward()
	return f, nil
}

func (f *wan) name(i int) string { return fmt.Sprintf("dyf%d-%d", os.Getpid(), i+1) }
func (f *wan) host(i int) string { return fmt.Sprintf("10.214.%d.%d", os.Getpid()%250, i+1) }

func (f *wan) setUp() error {
	for i := range len(f.zones) + 1 {
		port, err := openTUN(f.name(i))
		if err != nil {
			return err
		}
		f.ports = append(f.ports, port)
		var steps [][]string
		in := []string{}
		if i < len(f.zones) {
			in = []string{"-n", f.name(i)}
			steps = append(steps, []string{"netns", "add", f.name(i)}, []string{"link", "set", f.name(i), "netns", f.name(i)}, append(slices.Clone(in), "link", "set", "lo", "up"))
		}
		steps = append(
			steps,
			append(slices.Clone(in), "addr", "add", f.host(i)+"/24", "dev", f.name(i)),
			append(slices.Clone(in), "link", "set", f.name(i), "up", "txqueuelen", "10000"),
		)
		for _, s := range steps {
			if err := ip(s...); err != nil {
				return err
			}
		}
	}
	return nil
}

// openTUN creates a TUN interface and returns the file for reading and writing its packets.
func openTUN(name string) (*os.File, error) {
	const attach = 0x400454ca // TUNSETIFF
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/net/tun: %w", err)
	}
	request := struct {
		name  [syscall.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], name)
	if _, _, e := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), attach, uintptr(unsafe.Pointer(&request))); e != 0 {
		_ = syscall.Close(fd)
		return nil, fmt.Errorf("interface %s: %w", name, e)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// forward starts the goroutines that move packets between ports.
func (f *wan) forward() {
	for from, port := range f.ports {
		queues := make([]chan delayedPacket, len(f.ports))
		for to := range f.ports {
			if to != from {
				queues[to] = make(chan delayedPacket, 1<<14)
				f.wg.Go(func() { f.deliver(queues[to], f.ports[to]) })
			}
		}
		f.wg.Go(func() {
			defer func() {
				for _, l := range queues {
					if l != nil {
						close(l)
					}
				}
			}()
			buf := make([]byte, 1<<16)
			for {
				n, err := port.Read(buf)
				if err != nil {
					return
				}
				f.route(from, buf[:n], queues)
			}
		})
	}
}

// route queues an IPv4 packet for its destination. It drops the packet if the destination is unknown
// or partitioned away, or if the queue is full.
func (f *wan) route(from int, packet []byte, queues []chan delayedPacket) {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return
	}
	to := int(packet[19]) - 1
	if to < 0 || to >= len(queues) || queues[to] == nil || (*f.cuts.Load())[[2]int{from, to}] {
		return
	}
	due := time.Now()
	if clients := len(f.zones); from != clients && to != clients {
		if f.zones[from] == f.zones[to] {
			due = due.Add(intraZoneDelay)
		} else {
			due = due.Add(f.delay(f.zones[from], f.zones[to]))
			f.sent.Add(int64(len(packet)))
		}
	}
	select {
	case queues[to] <- delayedPacket{due, slices.Clone(packet)}:
	default:
	}
}

func (f *wan) deliver(queue <-chan delayedPacket, to *os.File) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for p := range queue {
		if wait := time.Until(p.due); wait > 0 {
			timer.Reset(wait)
			<-timer.C
		}
		_, _ = to.Write(p.packet) // dropped if the interface is closed
	}
}

func (f *wan) addresses() [][3]string {
	var out [][3]string
	for i := range f.zones {
		out = append(out, [3]string{f.host(i) + ":7101", f.host(i) + ":7201", f.host(i) + ":7301"})
	}
	return out
}

func (f *wan) zone(i int) string { return f.zones[i] }

func (f *wan) index(s *server) int {
	return slices.IndexFunc(f.addresses(), func(a [3]string) bool { return a[0] == s.HTTP })
}

func (f *wan) command(s *server, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", f.name(f.index(s)), name}, args...)...)
}

func (f *wan) cut(_ context.Context, from, to *server) error {
	cuts := map[[2]int]bool{{f.index(from), f.index(to)}: true}
	for c := range *f.cuts.Load() {
		cuts[c] = true
	}
	f.cuts.Store(&cuts)
	return nil
}

func (f *wan) reapplyCuts(context.Context, *server) error { return nil }

func (f *wan) heal(context.Context) error {
	f.cuts.Store(&map[[2]int]bool{})
	return nil
}

func (f *wan) oneWay() bool { return true }

func (f *wan) close() {
	var errs []error
	for _, p := range f.ports {
		errs = append(errs, p.Close())
	}
	f.wg.Wait()
	for i := range f.zones {
		errs = append(errs, ip("netns", "del", f.name(i)))
	}
	_ = errors.Join(errs...) // errors are expected after an incomplete setup
}
