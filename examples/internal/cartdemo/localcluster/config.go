package localcluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"dynamo/node/config"
)

// rewriteConfig moves the data directories of a cluster file below dir. It makes resolver paths
// absolute, because the result is saved in another directory. Comments, ${NAME} and all other text
// are kept. file is the path of text, and checked its parsed form.
//
// It replaces only paths that occur in checked, and then parses the result. Unsupported YAML syntax
// therefore causes an error, and the demo never writes to the real data directories.
func rewriteConfig(text, file, dir string, checked *config.Cluster) (string, *config.Cluster, error) {
	base, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return "", nil, err
	}
	moved := make(map[string]string)
	for _, n := range checked.Nodes {
		moved[n.Data] = filepath.Join(dir, n.ID)
	}
	for _, k := range checked.Keyspaces {
		if filepath.IsAbs(k.Resolver) {
			moved[k.Resolver] = k.Resolver
		}
	}
	value := regexp.MustCompile(`(?m)([{,\s])(data|resolver):([ \t]+)("[^"\n]*"|'[^'\n]*'|(?:\$\{[^}\n]*\}|[^\s,}#"'])+)`)
	out := value.ReplaceAllStringFunc(text, func(found string) string {
		m := value.FindStringSubmatch(found)
		path := os.Expand(strings.Trim(m[4], `"'`), os.Getenv)
		if !filepath.IsAbs(path) {
			path = filepath.Join(base, path)
		}
		to, ok := moved[filepath.Clean(path)]
		if !ok {
			return found
		}
		return fmt.Sprintf("%s%s:%s%q", m[1], m[2], m[3], to)
	})
	c, err := config.Parse([]byte(out), config.Options{File: filepath.Join(dir, filepath.Base(file)), Lookup: os.LookupEnv})
	if err != nil {
		return "", nil, fmt.Errorf("the rewritten cluster file: %w", err)
	}
	for _, n := range c.Nodes {
		if n.Data != filepath.Join(dir, n.ID) {
			return "", nil, fmt.Errorf("cannot move the data directory of node %s: write it as data: PATH in %s", n.ID, file)
		}
	}
	for i, k := range c.Keyspaces {
		if k.Resolver != checked.Keyspaces[i].Resolver {
			return "", nil, fmt.Errorf("cannot keep the resolver of keyspace %s: write it as resolver: PATH in %s", k.Name, file)
		}
	}
	return out, c, nil
}

// adminToken returns an admin token for all keyspaces, or "" if authentication is off.
func adminToken(c *config.Cluster) (string, error) {
	for _, t := range c.Tokens {
		if t.Role == config.RoleAdmin && len(t.Keyspaces) == 0 {
			return t.Token, nil
		}
	}
	if len(c.Tokens) > 0 {
		return "", errors.New("the cluster file has no token for all keyspaces with role: admin")
	}
	return "", nil
}

// avoidTakenPorts returns the text of a cluster file and its parsed form c. If a port is in use, as beside
// "make run", it first raises all ports by the same amount. That amount is random, so that clusters which start at
// the same time get different ports.
func avoidTakenPorts(text, file string, c *config.Cluster) (string, *config.Cluster, error) {
	const attempts, maxOffset = 20, 2000
	taken := checkPorts(c)
	if taken == nil {
		return text, c, nil
	}
	for range attempts {
		moved := raisePorts(text, c, 1+rand.IntN(maxOffset))
		parsed, err := config.Parse([]byte(moved), config.Options{File: file, Lookup: os.LookupEnv})
		if err == nil && checkPorts(parsed) == nil {
			return moved, parsed, nil
		}
	}
	return "", nil, taken
}

// raisePorts adds offset to the ports of c's nodes, wherever text has one of them after a colon.
func raisePorts(text string, c *config.Cluster, offset int) string {
	raised := make(map[string]string)
	for _, n := range c.Nodes {
		for _, address := range []string{n.HTTP, n.Peer, n.Gossip} {
			suffix := address[strings.LastIndexByte(address, ':'):]
			if port, err := strconv.Atoi(suffix[1:]); err == nil {
				raised[suffix] = ":" + strconv.Itoa(port+offset)
			}
		}
	}
	return regexp.MustCompile(`:\d+\b`).ReplaceAllStringFunc(text, func(found string) string { return cmp.Or(raised[found], found) })
}

// checkPorts returns an error if an address of the cluster is in use.
func checkPorts(c *config.Cluster) error {
	for _, n := range c.Nodes {
		for _, a := range []struct{ key, address string }{{"http", n.HTTP}, {"peer", n.Peer}, {"gossip", n.Gossip}} {
			l, err := net.Listen("tcp", a.address)
			if err == nil {
				err = l.Close()
			}
			if err == nil && a.key == "gossip" {
				var p net.PacketConn
				if p, err = net.ListenPacket("udp", a.address); err == nil {
					err = p.Close()
				}
			}
			if err != nil {
				return fmt.Errorf("%s of node %s is not free (%w): stop what runs there, or use a --config with other ports", a.key, n.ID, err)
			}
		}
	}
	return nil
}
