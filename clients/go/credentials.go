// Finds the cluster and its credentials in the same order as the CLI (src/client/connect.ts).

package muster

import (
	"encoding/json"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
)

const rootHome = "/var/lib/muster"

// target is either a list of servers or a socket.
type target struct {
	servers            []string
	socket, key, caPEM string
}

// nodeFile is what a node publishes about its cluster.
type nodeFile struct {
	Cluster     struct{ ID string }
	CA          string `json:"ca_pem"`
	Controllers []string
}

type login struct {
	Server, APIKey, ClusterID string
	Controllers               []string
}

func findTarget(options Options) (target, error) {
	if options.Server != "" {
		return target{servers: []string{options.Server}, key: options.APIKey}, nil
	}
	chosen := firstOf(options.Home, os.Getenv("MUSTER_HOME"))
	home := firstOf(chosen, defaultHome())
	var node nodeFile
	isOwn := readJSON(filepath.Join(home, "node.json"), &node) == nil || chosen != ""
	if !isOwn && readJSON(filepath.Join(rootHome, "node.json"), &node) == nil {
		home = rootHome
	}
	saved, err := findLogin(node.Cluster.ID, isOwn)
	if err != nil {
		return target{}, err
	}
	to := target{socket: filepath.Join(home, "muster.sock"), key: firstOf(options.APIKey, saved.APIKey)}
	// The daemon of a managed machine can read the login anyway. That of a lent machine is not trusted.
	_, notLent := os.Stat(filepath.Join(home, "lent"))
	switch {
	case saved.APIKey != "" && (node.Cluster.ID == "" || saved.ClusterID != node.Cluster.ID):
		to.servers = append([]string{saved.Server}, saved.Controllers...)
	case to.key == "" && !isOwn && node.Cluster.ID != "":
		return to, &Error{Code: "UNAUTHENTICATED", Message: "you are not signed in", Suggestion: "run `muster login`"}
	case to.key != "" && notLent == nil:
		to.servers = node.Controllers
	case to.key != "" && !accepts(to.socket):
		to.servers, to.caPEM = node.Controllers, node.CA
	}
	return to, nil
}

// findLogin returns the login for the local node's cluster. Otherwise it returns the current one, unless the
// user has a node of their own: work must never go to another cluster by accident.
func findLogin(clusterID string, isOwn bool) (login, error) {
	var logins struct {
		Current  string
		Clusters map[string]login
	}
	path := filepath.Join(configDirectory(), "muster", "clusters.json")
	if _, err := os.Stat(path); err != nil {
		return login{}, nil
	}
	if err := readJSON(path, &logins); err != nil {
		return login{}, &Error{Code: "INVALID_CONFIG", Message: "cannot read " + path, Details: err.Error()}
	}
	ordered := []login{logins.Clusters[logins.Current]}
	for _, each := range logins.Clusters {
		ordered = append(ordered, each)
	}
	for _, each := range ordered {
		if clusterID != "" && each.ClusterID == clusterID {
			return each, nil
		}
	}
	if isOwn {
		return login{}, nil
	}
	return ordered[0], nil
}

// configDirectory is that of the invoking user under sudo.
func configDirectory() string {
	if runtime.GOOS == "windows" {
		return os.Getenv("APPDATA")
	}
	if config := os.Getenv("XDG_CONFIG_HOME"); filepath.IsAbs(config) {
		return config
	}
	if invoking, err := user.LookupId(os.Getenv("SUDO_UID")); err == nil && os.Getuid() == 0 {
		return filepath.Join(invoking.HomeDir, ".config")
	}
	return filepath.Join(os.Getenv("HOME"), ".config")
}

func defaultHome() string {
	if os.Getuid() == 0 {
		return rootHome
	}
	if data := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(data) {
		return filepath.Join(data, "muster")
	}
	return filepath.Join(os.Getenv("HOME"), ".local/share/muster")
}

func accepts(socket string) bool {
	conn, err := net.Dial("unix", socket)
	return err == nil && conn.Close() == nil
}

func readJSON(path string, value any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

func firstOf(preferred, fallback string) string {
	if preferred != "" {
		return preferred
	}
	return fallback
}
