// Package muster gives memory and processes on the machines of a Muster cluster; standard library only.
//
//	cluster, err := muster.Connect(muster.Options{}) // the node here, or MUSTER_SERVER and MUSTER_API_KEY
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

// Options say which cluster. Where they say nothing, the environment does; else it is the node on this machine.
type Options struct {
	Server, APIKey string
	// Home is the folder of the node here, where it is another than usual.
	Home string
	// Timeout is how long an answer may take; 0: a minute.
	Timeout time.Duration
}

// Cluster may be shared by goroutines. What it refuses is an *Error.
type Cluster struct {
	api    *api
	memory *memory
}

// Connect makes a client. It asks nobody before it is used, but for the CA of a server.
func Connect(options Options) (*Cluster, error) {
	if options.Server == "" && options.Home == "" {
		options.Server = os.Getenv("MUSTER_SERVER")
	}
	if options.APIKey == "" {
		options.APIKey = os.Getenv("MUSTER_API_KEY")
	}
	if options.Timeout == 0 {
		options.Timeout = time.Minute
	}
	made, err := newAPI(options)
	if err != nil {
		return nil, err
	}
	return &Cluster{made, newMemory(made, options.Timeout)}, nil
}

// Close ends regions that were allocated without a lease.
func (c *Cluster) Close() {
	c.memory.close()
	c.api.client.CloseIdleConnections()
}

// Region says how memory is wanted, or is.
type Region struct {
	// Lease is how long it stays; 0: as long as the client.
	Lease time.Duration
	// Keep it until it is freed.
	Keep bool
	// Persist lets it survive a reboot of its machine; it has a Lease, or Keep.
	Persist bool
	// GPU: in the memory of an NVIDIA card.
	GPU bool
	// Replicas are how many machines have it: 2, or 1 where nothing is said; 2 need a Lease, or Keep.
	Replicas int
	Label    string
	// Node is where; "": where most is free.
	Node string
	// Size in bytes, as Stat tells it.
	Size uint64
	// IsAlone, as Stat tells it: one of its two machines is missing now.
	IsAlone bool
}

func (r Region) encode(size uint64) []byte {
	asked := binary.BigEndian.AppendUint32(words(size), uint32((r.Lease+time.Second-1)/time.Second))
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
	return append(append(asked, lease, persist, replicas, 0), r.Label...)
}

// Alloc takes so many bytes of zeros.
func (c *Cluster) Alloc(size uint64, region Region) (Handle, error) {
	wanted := map[string]any{"size_bytes": size}
	if region.Node != "" {
		wanted["node"] = region.Node
	}
	if region.GPU {
		wanted["gpu"] = true
	}
	connection, place, err := c.memory.open(wanted)
	if err != nil {
		return 0, err
	}
	handle, _, err := connection.ask(cmdAlloc, 0, region.encode(size))
	if err == nil {
		c.memory.remember(handle, place)
	}
	return handle, err
}

// Resize keeps the lease. What is added is zero.
func (c *Cluster) Resize(handle Handle, size uint64) error {
	asked := append(words(size), 0, 0, 0, 0, 255, 0, 0, 0)
	_, err := c.memory.ask(cmdRealloc, handle, asked)
	return err
}

// Free ends a region, and wipes it.
func (c *Cluster) Free(handle Handle) error {
	_, err := c.memory.ask(cmdFree, handle)
	return err
}

// Write writes nothing where it would reach past the end.
func (c *Cluster) Write(handle Handle, offset uint64, data []byte) error {
	for {
		piece := data
		if len(piece) > pieceBytes {
			piece = piece[:pieceBytes]
		}
		if _, err := c.memory.ask(cmdWrite, handle, words(offset), piece); err != nil {
			return err
		}
		offset += uint64(len(piece))
		if data = data[len(piece):]; len(data) == 0 {
			return nil
		}
	}
}

// Read fills data with what is there.
func (c *Cluster) Read(handle Handle, offset uint64, data []byte) error {
	for {
		length := len(data)
		if length > pieceBytes {
			length = pieceBytes
		}
		answer, err := c.memory.ask(cmdRead, handle, binary.BigEndian.AppendUint32(words(offset), uint32(length)))
		if err != nil {
			return err
		}
		offset += uint64(copy(data[:length], answer))
		if data = data[length:]; len(data) == 0 {
			return nil
		}
	}
}

// Swap replaces the 8 bytes there, a big-endian number, if they are what is expected, and gives what was there.
func (c *Cluster) Swap(handle Handle, offset, expected, next uint64) (uint64, error) {
	return number(c.memory.ask(cmdCAS, handle, words(offset, expected, next)))
}

// Add adds to the 8 bytes there, a big-endian number, and gives the sum.
func (c *Cluster) Add(handle Handle, offset uint64, delta int64) (uint64, error) {
	return number(c.memory.ask(cmdAdd, handle, words(offset, uint64(delta))))
}

func number(answer []byte, err error) (uint64, error) {
	if err != nil || len(answer) < 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(answer), nil
}

// Grant lets somebody else ("key:ci", "user:anna") read ("r"), write ("w"), do both ("rw"), or nothing any more ("").
func (c *Cluster) Grant(handle Handle, grantee, may string) error {
	rights := map[string]byte{"r": 1, "w": 2, "rw": 3}[may]
	_, err := c.memory.ask(cmdGrant, handle, []byte{rights}, []byte(grantee))
	return err
}

// Stat tells size, lease and label, and whether it survives a reboot.
func (c *Cluster) Stat(handle Handle) (Region, error) {
	facts, err := c.memory.ask(cmdStat, handle)
	if err != nil || len(facts) < 23 {
		return Region{}, err
	}
	replicas := 1
	if facts[21]&16 != 0 {
		replicas = 2
	}
	return Region{
		Size:  binary.BigEndian.Uint64(facts[8:]),
		Lease: time.Duration(binary.BigEndian.Uint32(facts[16:])) * time.Second,
		Keep:  facts[20] == 2,
		// Beside the rights.
		Persist:  facts[21]&8 != 0,
		Replicas: replicas,
		IsAlone:  facts[21]&32 != 0,
		Label:    string(facts[23:]),
	}, nil
}

// Task is what the API takes for one: see docs/guides/tasks.md.
type Task map[string]any

const unreachableTime = 10 * time.Minute

// Job is a process on some machine. It goes on without this program.
type Job struct {
	ID       string  `json:"id"`
	State    string  `json:"state"`
	ExitCode *int    `json:"exit_code"`
	Reason   *string `json:"reason"`
	api      *api
}

// Spawn starts one on a machine with room for it.
func (c *Cluster) Spawn(task Task) (*Job, error) {
	job := &Job{api: c.api}
	mark := make([]byte, 16)
	if _, err := rand.Read(mark); err != nil {
		return nil, err
	}
	return job, c.api.json("POST", "/tasks", task, job, "idempotency-key", hex.EncodeToString(mark))
}

// Job finds one that was started earlier, by its id or name.
func (c *Cluster) Job(id string) (*Job, error) {
	job := &Job{api: c.api}
	return job, c.api.json("GET", "/tasks/"+url.PathEscape(id), nil, job)
}

// Wait waits for its end, and gives its exit code; -1: it has none. It goes on when the node here restarts.
func (j *Job) Wait() (int, error) {
	heard := time.Now()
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
			heard = time.Now()
		} else if !hasCode(err, "UNAVAILABLE", "TIMEOUT") || time.Since(heard) > unreachableTime {
			return -1, err
		} else {
			time.Sleep(time.Second)
		}
	}
}

// Output is what it has written so far to "stdout" or "stderr".
func (j *Job) Output(stream string) ([]byte, error) {
	return j.api.call("GET", j.path("/logs?stream="+stream), nil, "accept", "application/octet-stream")
}

// Kill ends it.
func (j *Job) Kill() error {
	return j.api.json("POST", j.path("/cancel"), struct{}{}, &struct{}{})
}

func (j *Job) path(more string) string { return "/tasks/" + url.PathEscape(j.ID) + more }
