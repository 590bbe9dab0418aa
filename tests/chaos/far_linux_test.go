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

// far is a network of data centres: each node has a network namespace, and every packet between two of them waits for as long as it would
// travel. The packets go through this process, so the kernel needs no module for delays. Clients are beside every node.
type far struct {
	zones []string
	// way is how long a packet takes from one zone to another.
	way   func(from, to string) time.Duration
	ports []*os.File // of the hosts, and last of the clients
	cuts  atomic.Pointer[map[[2]int]bool]
	wg    sync.WaitGroup
	// sent counts the bytes that went from one zone to another.
	sent atomic.Int64
}

// passing is a packet on its way.
type passing struct {
	due    time.Time
	packet []byte
}

// beside is how long a packet takes between two nodes of one zone.
const beside = 500 * time.Microsecond

func newFar(zones []string, way func(from, to string) time.Duration) (*far, error) {
	f := &far{zones: zones, way: way}
	f.cuts.Store(&map[[2]int]bool{})
	if err := f.setUp(); err != nil {
		f.close()
		return nil, err
	}
	f.forward()
	return f, nil
}

func (f *far) name(i int) string { return fmt.Sprintf("dyf%d-%d", os.Getpid(), i+1) }
func (f *far) host(i int) string { return fmt.Sprintf("10.214.%d.%d", os.Getpid()%250, i+1) }

func (f *far) setUp() error {
	for i := range len(f.zones) + 1 {
		port, err := openPort(f.name(i))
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

// openPort makes a network interface whose packets are read and written here.
func openPort(name string) (*os.File, error) {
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

// forward takes packets from each port to the one that they are for.
func (f *far) forward() {
	for from, port := range f.ports {
		lines := make([]chan passing, len(f.ports))
		for to := range f.ports {
			if to != from {
				lines[to] = make(chan passing, 1<<14)
				f.wg.Go(func() { f.deliver(lines[to], f.ports[to]) })
			}
		}
		f.wg.Go(func() {
			defer func() {
				for _, l := range lines {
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
				f.route(from, buf[:n], lines)
			}
		})
	}
}

// route puts an IPv4 packet on its line. One that is for nobody, or beyond a cut, is lost, as is one that finds its line full.
func (f *far) route(from int, packet []byte, lines []chan passing) {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return
	}
	to := int(packet[19]) - 1
	if to < 0 || to >= len(lines) || lines[to] == nil || (*f.cuts.Load())[[2]int{from, to}] {
		return
	}
	due := time.Now()
	if clients := len(f.zones); from != clients && to != clients {
		if f.zones[from] == f.zones[to] {
			due = due.Add(beside)
		} else {
			due = due.Add(f.way(f.zones[from], f.zones[to]))
			f.sent.Add(int64(len(packet)))
		}
	}
	select {
	case lines[to] <- passing{due, slices.Clone(packet)}:
	default:
	}
}

func (f *far) deliver(line <-chan passing, to *os.File) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for p := range line {
		if wait := time.Until(p.due); wait > 0 {
			timer.Reset(wait)
			<-timer.C
		}
		_, _ = to.Write(p.packet) // an interface that is gone loses it
	}
}

func (f *far) addresses() [][3]string {
	var out [][3]string
	for i := range f.zones {
		out = append(out, [3]string{f.host(i) + ":7101", f.host(i) + ":7201", f.host(i) + ":7301"})
	}
	return out
}

func (f *far) zone(i int) string { return f.zones[i] }

func (f *far) index(s *server) int {
	return slices.IndexFunc(f.addresses(), func(a [3]string) bool { return a[0] == s.HTTP })
}

func (f *far) command(s *server, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", f.name(f.index(s)), name}, args...)...)
}

func (f *far) cut(_ context.Context, from, to *server) error {
	cuts := map[[2]int]bool{{f.index(from), f.index(to)}: true}
	for c := range *f.cuts.Load() {
		cuts[c] = true
	}
	f.cuts.Store(&cuts)
	return nil
}

func (f *far) restore(context.Context, *server) error { return nil }

func (f *far) heal(context.Context) error {
	f.cuts.Store(&map[[2]int]bool{})
	return nil
}

func (f *far) oneWay() bool { return true }

func (f *far) close() {
	var errs []error
	for _, p := range f.ports {
		errs = append(errs, p.Close())
	}
	f.wg.Wait()
	for i := range f.zones {
		errs = append(errs, ip("netns", "del", f.name(i)))
	}
	_ = errors.Join(errs...) // what was never made cannot be removed
}
