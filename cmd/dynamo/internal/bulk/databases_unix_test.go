//go:build unix

package bulk

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
)

var (
	withDatabases   = flag.Bool("databases", false, "run TestRealDatabases")
	recordDatabases = flag.Bool("databases.record", false, "write the exports of TestRealDatabases to testdata")
)

// databaseClients has the command lines of a database's programs, by databaseExport.database.
type databaseClients map[string][]string

// TestRealDatabases exports tables in each usual way, and imports the files. Its servers listen only on sockets in
// a temporary directory.
func TestRealDatabases(t *testing.T) {
	if !*withDatabases {
		t.Skip(`run by "make databases"`)
	}
	for name, start := range map[string]func(t *testing.T, dir string) databaseClients{
		"MariaDB": startMariaDB, "PostgreSQL": startPostgres, "SQLite": createSQLite,
	} {
		t.Run(name, func(t *testing.T) {
			// The path of a socket must be short, and another user may need to enter the directory.
			dir, err := os.MkdirTemp("", "dynamo-")
			assert.OK(t, err)
			t.Cleanup(func() { os.RemoveAll(dir) })
			clients := start(t, dir)
			for _, e := range databaseExports() {
				if client := clients[e.database]; client != nil {
					for table := range databaseTables() {
						e.check(t, table, e.run(t, client, dir, table))
					}
				}
			}
		})
	}
}

// run returns the export of a table.
func (e databaseExport) run(t *testing.T, client []string, dir, table string) string {
	path := filepath.Join(dir, table+"."+e.name)
	var args []string
	for _, arg := range e.command {
		args = append(args, strings.NewReplacer("$table", table, "$file", path).Replace(arg))
	}
	file := runClient(t, client, args...)
	if written, err := os.ReadFile(path); err == nil {
		file = string(written)
	}
	if *recordDatabases {
		assert.OK(t, os.MkdirAll(filepath.Dir(e.path(table)), 0o755))
		assert.OK(t, os.WriteFile(e.path(table), []byte(file), 0o644))
	}
	return file
}

// createTables returns the statements for databaseTables. text is the expression for a text in hexadecimal.
func createTables(text string) string {
	var sql strings.Builder
	for table, rows := range databaseTables() {
		fmt.Fprintf(&sql, "CREATE TABLE %s (id integer PRIMARY KEY, name text, price decimal(6, 2), day date, note text);\n", table)
		for _, row := range rows {
			cells := make([]string, len(row))
			for i, v := range row {
				switch _, isText := v.(string); {
				case v == nil:
					cells[i] = "NULL"
				case databaseColumns()[i] == "day":
					cells[i] = fmt.Sprintf("'%s'", v)
				case isText:
					cells[i] = fmt.Sprintf(text, v)
				default:
					cells[i] = fmt.Sprint(v)
				}
			}
			fmt.Fprintf(&sql, "INSERT INTO %s VALUES (%s);\n", table, strings.Join(cells, ", "))
		}
	}
	return sql.String()
}

func createSQLite(t *testing.T, dir string) databaseClients {
	client := []string{findProgram(t, "sqlite3"), "-init", os.DevNull, filepath.Join(dir, "shop.db")}
	runClient(t, client, createTables("CAST(x'%x' AS text)"))
	return databaseClients{"sqlite": client}
}

func startMariaDB(t *testing.T, dir string) databaseClients {
	socket, data := "--socket="+filepath.Join(dir, "socket"), filepath.Join(dir, "data")
	connect := func(program string) []string {
		return []string{findProgram(t, program), "--no-defaults", "--protocol=socket", socket, "--default-character-set=utf8mb4"}
	}
	client, dump := connect("mariadb"), connect("mariadb-dump")
	assert.OK(t, os.Mkdir(data, 0o700))
	server := exec.Command(findProgram(t, "mariadbd"), "--no-defaults", "--datadir="+data, socket, "--skip-networking", "--skip-grant-tables",
		"--user="+strconv.Itoa(os.Getuid()), "--secure-file-priv="+dir, "--innodb-log-file-size=4M")
	startServer(t, server, syscall.SIGTERM, append(client, "-e", "SELECT 1"))
	runClient(t, client, "-e", "CREATE DATABASE shop CHARACTER SET utf8mb4; USE shop; "+createTables("x'%x'"))
	return databaseClients{"mariadb": append(client, "shop"), "mariadb-dump": dump}
}

func startPostgres(t *testing.T, dir string) databaseClients {
	// pg_dump refuses a newer server, so all programs must be from one installation.
	postgres, err := filepath.EvalSymlinks(findProgram(t, "postgres"))
	assert.OK(t, err)
	t.Setenv("PATH", filepath.Dir(postgres)+":"+os.Getenv("PATH"))
	data, connection := filepath.Join(dir, "data"), "--dbname=dbname=postgres user=test port=5432 client_encoding=UTF8 host="+dir
	client, dump := []string{findProgram(t, "psql"), "--no-psqlrc", connection}, []string{findProgram(t, "pg_dump"), connection}
	create := exec.Command(findProgram(t, "initdb"), "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test", data)
	server := exec.Command(postgres, "-D", data, "-k", dir, "-p", "5432", "-c", "listen_addresses=", "-c", "fsync=off")
	create.Dir, server.Dir = dir, dir
	if os.Getuid() == 0 { // PostgreSQL refuses to run as root
		nobody, err := user.Lookup("nobody")
		assert.OK(t, err)
		uid, err := strconv.Atoi(nobody.Uid)
		assert.OK(t, err)
		assert.OK(t, os.Chown(dir, uid, -1))
		create.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}}
		server.SysProcAttr = create.SysProcAttr
	}
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	startServer(t, server, syscall.SIGINT, append(client, "-c", "SELECT 1"))
	runClient(t, client, "-c", createTables(`convert_from('\x%x', 'UTF8')`))
	return databaseClients{"postgres": client, "pg_dump": dump}
}

// findProgram skips the test if a program is missing. Debian keeps the servers outside a user's PATH.
func findProgram(t *testing.T, name string) string {
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name) // the pattern is valid
	for _, candidate := range append([]string{name, "/usr/sbin/" + name}, postgres...) {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	t.Skipf("SKIPPED: %s is NOT run, because %s is not installed", t.Name(), name)
	return ""
}

// startServer runs server until the test ends, and waits until the command probe succeeds.
func startServer(t *testing.T, server *exec.Cmd, stop os.Signal, probe []string) {
	server.Stdout, server.Stderr = t.Output(), t.Output()
	assert.OK(t, server.Start())
	exited := make(chan struct{})
	go func() {
		server.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		server.Process.Signal(stop)
		kill := time.AfterFunc(time.Minute, func() { server.Process.Kill() })
		<-exited
		kill.Stop()
	})
	for timeout := time.After(5 * time.Minute); exec.Command(probe[0], probe[1:]...).Run() != nil; {
		select {
		case <-exited:
			t.Fatalf("%s has exited", server.Path)
		case <-timeout:
			t.Fatalf("%s is not ready", server.Path)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

func runClient(t *testing.T, client []string, args ...string) string {
	t.Helper()
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), client[0], slices.Concat(client[1:], args)...)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &messages)
	}
	return string(out)
}
