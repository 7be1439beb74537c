// Tests of the wire protocol and the circuit breaker. They need no cluster.

package muster

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"
)

func goldenFrames(t *testing.T) map[string][]byte {
	text, err := os.ReadFile("../../src/apps/memory/model/fixtures/frames.json")
	if err != nil {
		t.Fatal(err)
	}
	var golden []struct{ Name, Bytes string }
	if err := json.Unmarshal(text, &golden); err != nil {
		t.Fatal(err)
	}
	frames := map[string][]byte{}
	for _, each := range golden {
		if frames[each.Name], err = hex.DecodeString(each.Bytes); err != nil {
			t.Fatal(err)
		}
	}
	return frames
}

// serveFrames records each request and replies with the next queued response, copying the request ID into it.
func serveFrames(server net.Conn, responses <-chan []byte, sentFrames chan<- []byte) {
	for response := range responses {
		request := make([]byte, headerBytes)
		if _, err := io.ReadFull(server, request); err != nil {
			return
		}
		payload := make([]byte, binary.BigEndian.Uint32(request[16:]))
		if _, err := io.ReadFull(server, payload); err != nil {
			return
		}
		numbered := append([]byte{}, response...)
		copy(numbered[20:], request[20:24])
		binary.BigEndian.PutUint32(request[20:], 7)
		sentFrames <- append(request, payload...)
		server.Write(numbered)
	}
}

// TestFrames checks each call's request frame and response decoding against the shared fixtures.
func TestFrames(t *testing.T) {
	frames := goldenFrames(t)
	const region = Handle(0x0102030405060708)
	apiServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"data":{"host":"nas","port":9999}}`)
	}))
	defer apiServer.Close()
	client, server := net.Pipe()
	defer client.Close()
	responses, sentFrames := make(chan []byte, 1), make(chan []byte, 1)
	defer close(responses)
	go serveFrames(server, responses, sentFrames)
	cluster := &Cluster{memory: newMemory(&api{origin: apiServer.URL, timeout: time.Minute}, time.Minute)}
	cluster.memory.machines["nas:9999"] = &machine{connection: newConnection(client, time.Minute)}

	read := make([]byte, 5)
	const emptyOK = "OK 7 to ALLOC"
	for _, each := range []struct {
		request, response string
		call              func() (any, error)
		result            any
	}{
		{"ALLOC 7: 1024 bytes, 1 h lease, label weights", emptyOK, func() (any, error) {
			return cluster.Alloc(1024, Region{Lease: time.Hour, Label: "weights"})
		}, region},
		{"ALLOC 7: 2048 bytes, persistent", emptyOK, func() (any, error) {
			return cluster.Alloc(2048, Region{Keep: true, Persist: true})
		}, region},
		{"ALLOC 7: 2048 bytes, 2 replicas", emptyOK, func() (any, error) {
			return cluster.Alloc(2048, Region{Keep: true, Replicas: 2})
		}, region},
		{"REALLOC 7: 2048 bytes, lease unchanged", emptyOK, func() (any, error) {
			return nil, cluster.Resize(region, 2048)
		}, nil},
		{"GRANT 7: read access for user:anna", emptyOK, func() (any, error) {
			return nil, cluster.Grant(region, "user:anna", "r")
		}, nil},
		{"WRITE 7: hello at 16", emptyOK, func() (any, error) {
			return nil, cluster.Write(region, 16, []byte("hello"))
		}, nil},
		{"READ 7: 5 bytes at 16", "OK 7 to READ: hello", func() (any, error) {
			err := cluster.Read(region, 16, read)
			return string(read), err
		}, "hello"},
		{"CAS 7: expect 1, set 2 at 8", "OK 7 to ADD: value 1", func() (any, error) {
			return cluster.Swap(region, 8, 1, 2)
		}, uint64(1)},
		{"ADD 7: -1 at 8", "OK 7 to ADD: value 1", func() (any, error) {
			return cluster.Add(region, 8, -1)
		}, uint64(1)},
		{"STAT 7 of a region", "OK 7 to STAT of a region", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Replicas: 1, Label: "weights"}},
		{"STAT 7 of a region", "OK 7 to STAT of a persistent region", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Persist: true, Replicas: 1, Label: "weights"}},
		{"STAT 7 of a region", "OK 7 to STAT: 1 of 2 replicas in sync", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Replicas: 2, IsDegraded: true, Label: "weights"}},
		{"FREE 7", "ERROR 7: DENIED", func() (any, error) {
			var apiError *Error
			errors.As(cluster.Free(region), &apiError)
			return *apiError, nil
		}, Error{Code: "DENIED", Message: "not yours"}},
	} {
		responses <- frames[each.response]
		result, err := each.call()
		if result != each.result || err != nil {
			t.Errorf("%s: got %v, %v; want %v", each.request, result, err, each.result)
		}
		if sent := <-sentFrames; !bytes.Equal(sent, frames[each.request]) {
			t.Errorf("%s: sent %x; want %x", each.request, sent, frames[each.request])
		}
	}
}

// TestFailures checks that concurrent connection attempts count as one failure.
func TestFailures(t *testing.T) {
	state, startedAt := machine{}, time.Now()
	for i := 0; i < 16; i++ {
		state.recordFailure(startedAt)
	}
	if state.failures != 1 || !state.retryAt.IsZero() {
		t.Errorf("%d failures", state.failures)
	}
	state.recordFailure(time.Now())
	state.recordFailure(time.Now())
	if state.failures != 3 || state.retryAt.IsZero() {
		t.Errorf("%d failures, until %v", state.failures, state.retryAt)
	}
}
