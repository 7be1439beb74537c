// Package muster is a client for remote memory and remote processes in a Muster cluster. It uses only the
// standard library.
//
//	cluster, err := muster.Connect(muster.Options{}) // the local node, or MUSTER_SERVER and MUSTER_API_KEY
//	p, err := cluster.Alloc(1024, muster.Region{})
//	err = cluster.Write(p, 0, []byte("hello"))
//	job, err := cluster.Spawn(muster.Task{"command": []string{"uname", "-a"}})
package muster

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/url"
	"os"
	"time"
)

// Options selects the cluster. Server and APIKey default to MUSTER_SERVER and MUSTER_API_KEY. Without a
// key, the client uses the saved login, and then the local node's socket.
type Options struct {
	Server, APIKey string
	// Home overrides the local node's data directory.
	Home string
	// Timeout limits the wait for each response. The default is one minute.
	Timeout time.Duration
}

// Cluster is a client that is safe for concurrent use. Failed requests return an *Error.
type Cluster struct {
	api    *api
	memory *memory
}

// Connect creates a client. It connects lazily, except that it fetches a remote server's CA immediately.
func Connect(options Options) (*Cluster, error) {
	if options.Server == "" && options.Home == "" {
		options.Server = os.Getenv("MUSTER_SERVER")
	}
	if options.APIKey == "" && (options.Server != "" || os.Getenv("MUSTER_SERVER") == "") {
		options.APIKey = os.Getenv("MUSTER_API_KEY")
	}
	if options.Timeout == 0 {
		options.Timeout = time.Minute
	}
	client, err := newAPI(options)
	if err != nil {
		return nil, err
	}
	return &Cluster{client, newMemory(client, options.Timeout)}, nil
}

// Close closes all connections, which frees the regions that were allocated without Lease or Keep.
func (c *Cluster) Close() {
	c.memory.close()
	c.api.client.CloseIdleConnections()
}

// Region holds the options for Alloc and the result of Stat.
type Region struct {
	// Lease is the region's lifetime. If it is 0, the region is freed when the client closes.
	Lease time.Duration
	// Keep retains the region until it is freed explicitly.
	Keep bool
	// Persist makes the region survive a reboot of its node. It requires Lease or Keep.
	Persist bool
	// GPU allocates the region in the memory of an NVIDIA GPU.
	GPU bool
	// AllowUntrusted also uses untrusted nodes, which can read and change the region. It has no effect with replicas.
	AllowUntrusted bool
	// Replicas is the number of nodes that hold the region: 1 (the default) or 2, which requires Lease or Keep.
	Replicas int
	Label    string
	// Node is a node name or a selector, such as "cpus>=4". The matching node with the most free memory is used.
	Node string
	// Size is the size in bytes. It is set by Stat.
	Size uint64
	// IsDegraded is true if one of the two replicas is missing. It is set by Stat.
	IsDegraded bool
}

func (r Region) encode(size uint64) []byte {
	payload := binary.BigEndian.AppendUint32(encodeUint64s(size), uint32((r.Lease+time.Second-1)/time.Second))
	lease := byte(0)
	if r.Lease > 0 {
		lease = 1
	} else if r.Keep {
		lease = 2
	}
	persist := byte(0)
	if r.Persist {
		persist = 1
	}
	replicas := byte(0)
	if r.Replicas > 255 {
		replicas = 255
	} else if r.Replicas > 1 {
		replicas = byte(r.Replicas)
	}
	return append(append(payload, lease, persist, replicas, 0), r.Label...)
}

// Alloc allocates a zero-filled region of size bytes.
func (c *Cluster) Alloc(size uint64, region Region) (Handle, error) {
	query := map[string]any{"size_bytes": size}
	if region.Node != "" {
		query["node"] = region.Node
	}
	if region.GPU {
		query["gpu"] = true
	}
	if region.Replicas == 2 {
		query["replicas"] = 2
	}
	if region.AllowUntrusted && region.Replicas <= 1 {
		query["allow_untrusted"] = true
	}
	connection, address, err := c.memory.open(query)
	if err != nil {
		return 0, err
	}
	handle, _, err := connection.call(cmdAlloc, 0, region.encode(size))
	if err == nil {
		c.memory.remember(handle, address)
	}
	return handle, err
}

// MemoryNode is an online node that lends memory. CPUs and GPUs are what it offers to tasks.
type MemoryNode struct {
	Name      string  `json:"node"`
	ID        string  `json:"node_id"`
	LentBytes uint64  `json:"lent_bytes"`
	FreeBytes uint64  `json:"free_bytes"`
	CPUs      float64 `json:"cpus"`
	GPUs      int     `json:"gpus"`
	Trusted   bool    `json:"trusted"`
}

// MemoryNodes lists the online nodes that lend memory, with their free memory.
func (c *Cluster) MemoryNodes() ([]MemoryNode, error) {
	var nodes []MemoryNode
	err := c.api.json("GET", "/memory/nodes", nil, &nodes)
	return nodes, err
}

// Resize changes a region's size and keeps its lease. Added bytes are zero.
func (c *Cluster) Resize(handle Handle, size uint64) error {
	payload := append(encodeUint64s(size), 0, 0, 0, 0, 255, 0, 0, 0)
	_, err := c.memory.call(cmdRealloc, handle, payload)
	return err
}

// Free frees a region and wipes its contents.
func (c *Cluster) Free(handle Handle) error {
	_, err := c.memory.call(cmdFree, handle)
	return err
}

// Write writes data at offset, in chunks of 4 MiB. A chunk that would extend past the end is rejected.
func (c *Cluster) Write(handle Handle, offset uint64, data []byte) error {
	for {
		chunk := data
		if len(chunk) > chunkBytes {
			chunk = chunk[:chunkBytes]
		}
		if _, err := c.memory.call(cmdWrite, handle, encodeUint64s(offset), chunk); err != nil {
			return err
		}
		offset += uint64(len(chunk))
		if data = data[len(chunk):]; len(data) == 0 {
			return nil
		}
	}
}

// Read fills data with the region's contents, starting at offset.
func (c *Cluster) Read(handle Handle, offset uint64, data []byte) error {
	for {
		length := len(data)
		if length > chunkBytes {
			length = chunkBytes
		}
		response, err := c.memory.call(cmdRead, handle, binary.BigEndian.AppendUint32(encodeUint64s(offset), uint32(length)))
		if err != nil {
			return err
		}
		offset += uint64(copy(data[:length], response))
		if data = data[length:]; len(data) == 0 {
			return nil
		}
	}
}

// Swap is an atomic compare-and-swap on the big-endian uint64 at offset. It returns the previous value.
func (c *Cluster) Swap(handle Handle, offset, expected, next uint64) (uint64, error) {
	return decodeUint64(c.memory.call(cmdCAS, handle, encodeUint64s(offset, expected, next)))
}

// Add atomically adds delta to the big-endian uint64 at offset and returns the new value.
func (c *Cluster) Add(handle Handle, offset uint64, delta int64) (uint64, error) {
	return decodeUint64(c.memory.call(cmdAdd, handle, encodeUint64s(offset, uint64(delta))))
}

func decodeUint64(response []byte, err error) (uint64, error) {
	if err != nil || len(response) < 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(response), nil
}

// Grant sets the access of a grantee such as "key:ci" or "user:anna" to "r", "w" or "rw". "" revokes it.
func (c *Cluster) Grant(handle Handle, grantee, rights string) error {
	bits := map[string]byte{"r": 1, "w": 2, "rw": 3}[rights]
	_, err := c.memory.call(cmdGrant, handle, []byte{bits}, []byte(grantee))
	return err
}

// Stat returns a region's size, lease, label, persistence and replication state.
func (c *Cluster) Stat(handle Handle) (Region, error) {
	info, err := c.memory.call(cmdStat, handle)
	if err != nil || len(info) < 23 {
		return Region{}, err
	}
	replicas := 1
	if info[21]&16 != 0 {
		replicas = 2
	}
	return Region{
		Size:  binary.BigEndian.Uint64(info[8:]),
		Lease: time.Duration(binary.BigEndian.Uint32(info[16:])) * time.Second,
		Keep:  info[20] == 2,
		// The flags share a byte with the access rights.
		Persist:    info[21]&8 != 0,
		Replicas:   replicas,
		IsDegraded: info[21]&32 != 0,
		Label:      string(info[23:]),
	}, nil
}

// Task is a task specification in the REST API's format. See docs/guides/tasks.md.
type Task map[string]any

const unreachableTimeout = 10 * time.Minute

// Job is a process on a cluster node. It keeps running after this program exits.
type Job struct {
	ID       string  `json:"id"`
	State    string  `json:"state"`
	ExitCode *int    `json:"exit_code"`
	Reason   *string `json:"reason"`
	api      *api
}

// Spawn starts a task on a node with enough free resources.
func (c *Cluster) Spawn(task Task) (*Job, error) {
	job := &Job{api: c.api}
	key := make([]byte, 16)
	if _, err := rand.Read(key); err != nil {
		return nil, err
	}
	return job, c.api.json("POST", "/tasks", task, job, "idempotency-key", hex.EncodeToString(key))
}

// Job looks up an existing job by ID or name.
func (c *Cluster) Job(id string) (*Job, error) {
	job := &Job{api: c.api}
	return job, c.api.json("GET", "/tasks/"+url.PathEscape(id), nil, job)
}

// Wait waits for the job to finish and returns its exit code, or -1 if it has none. It keeps retrying for up
// to ten minutes while the node is unreachable, for example during a restart.
func (j *Job) Wait() (int, error) {
	lastResponse := time.Now()
	wait := j.api.timeout / 2
	if wait > time.Minute {
		wait = time.Minute
	}
	path := j.path(fmt.Sprintf("/wait?timeout_ms=%d", wait.Milliseconds()))
	for {
		switch j.State {
		case "completed", "failed", "cancelled", "timeout":
			if j.ExitCode == nil {
				return -1, nil
			}
			return *j.ExitCode, nil
		}
		err := j.api.json("GET", path, nil, j)
		if err == nil {
			lastResponse = time.Now()
		} else if !hasCode(err, "UNAVAILABLE", "TIMEOUT") || time.Since(lastResponse) > unreachableTimeout {
			return -1, err
		} else {
			time.Sleep(time.Second)
		}
	}
}

// Output returns everything that the job has written so far to stream, which is "stdout" or "stderr".
// A stdout that has been read whole counts as fetched, so the cluster may evict it.
func (j *Job) Output(stream string) ([]byte, error) {
	content, err := j.api.call("GET", j.path("/logs?stream="+stream), nil, "accept", "application/octet-stream")
	if err == nil && stream == "stdout" && len(content) > 0 {
		report := map[string]any{"id": j.ID, "outputs": []int{}, "stdout_bytes": len(content)}
		// If the report is lost, the cluster only keeps the output longer.
		_, _ = j.api.call("POST", "/files/fetched", map[string]any{"tasks": []any{report}})
	}
	return content, err
}

// Kill cancels the job.
func (j *Job) Kill() error {
	return j.api.json("POST", j.path("/cancel"), struct{}{}, &struct{}{})
}

func (j *Job) path(suffix string) string { return "/tasks/" + url.PathEscape(j.ID) + suffix }
