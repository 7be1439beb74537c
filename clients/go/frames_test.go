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
	text, err := os.ReadFile("../../src/memory/model/fixtures/frames.json")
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

// answering tells what it is asked, and answers with what it is given, whatever the number of the request.
func answering(server net.Conn, answers <-chan []byte, asked chan<- []byte) {
	for answer := range answers {
		request := make([]byte, headerBytes)
		if _, err := io.ReadFull(server, request); err != nil {
			return
		}
		payload := make([]byte, binary.BigEndian.Uint32(request[16:]))
		if _, err := io.ReadFull(server, payload); err != nil {
			return
		}
		numbered := append([]byte{}, answer...)
		copy(numbered[20:], request[20:24])
		binary.BigEndian.PutUint32(request[20:], 7)
		asked <- append(request, payload...)
		server.Write(numbered)
	}
}

// Every call sends the frames that other clients send, and reads the answers.
func TestFrames(t *testing.T) {
	frames := goldenFrames(t)
	const region = Handle(0x0102030405060708)
	way := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"data":{"host":"nas","port":9999}}`)
	}))
	defer way.Close()
	client, server := net.Pipe()
	defer client.Close()
	answers, asked := make(chan []byte, 1), make(chan []byte, 1)
	defer close(answers)
	go answering(server, answers, asked)
	cluster := &Cluster{memory: newMemory(&api{origin: way.URL, timeout: time.Minute}, time.Minute)}
	cluster.memory.machines["nas:9999"] = &machine{connection: newConnection(client, time.Minute)}

	read := make([]byte, 5)
	const nothing = "OK 7 to ALLOC"
	for _, each := range []struct {
		asked, answer string
		call          func() (any, error)
		result        any
	}{
		{"ALLOC 7: 1024 bytes for an hour, called weights", nothing, func() (any, error) {
			return cluster.Alloc(1024, Region{Lease: time.Hour, Label: "weights"})
		}, region},
		{"ALLOC 7: 2048 bytes that survive a reboot", nothing, func() (any, error) {
			return cluster.Alloc(2048, Region{Keep: true, Persist: true})
		}, region},
		{"ALLOC 7: 2048 bytes on two machines", nothing, func() (any, error) {
			return cluster.Alloc(2048, Region{Keep: true, Replicas: 2})
		}, region},
		{"REALLOC 7: 2048 bytes, the lease as it is", nothing, func() (any, error) {
			return nil, cluster.Resize(region, 2048)
		}, nil},
		{"GRANT 7: user:anna may read", nothing, func() (any, error) {
			return nil, cluster.Grant(region, "user:anna", "r")
		}, nil},
		{"WRITE 7: hello at 16", nothing, func() (any, error) {
			return nil, cluster.Write(region, 16, []byte("hello"))
		}, nil},
		{"READ 7: 5 bytes at 16", "OK 7 to READ: hello", func() (any, error) {
			err := cluster.Read(region, 16, read)
			return string(read), err
		}, "hello"},
		{"CAS 7: 2 instead of 1 at 8", "OK 7 to ADD: it is 1", func() (any, error) {
			return cluster.Swap(region, 8, 1, 2)
		}, uint64(1)},
		{"ADD 7: -1 at 8", "OK 7 to ADD: it is 1", func() (any, error) {
			return cluster.Add(region, 8, -1)
		}, uint64(1)},
		{"STAT 7 of a region", "OK 7 to STAT of a region", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Replicas: 1, Label: "weights"}},
		{"STAT 7 of a region", "OK 7 to STAT of a region that survives a reboot", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Persist: true, Replicas: 1, Label: "weights"}},
		{"STAT 7 of a region", "OK 7 to STAT: on two machines, one of which is missing", func() (any, error) {
			return cluster.Stat(region)
		}, Region{Size: 1024, Lease: time.Hour, Replicas: 2, IsAlone: true, Label: "weights"}},
		{"FREE 7", "ERROR 7: DENIED", func() (any, error) {
			var refusal *Error
			errors.As(cluster.Free(region), &refusal)
			return *refusal, nil
		}, Error{Code: "DENIED", Message: "not yours"}},
	} {
		answers <- frames[each.answer]
		result, err := each.call()
		if result != each.result || err != nil {
			t.Errorf("%s gives %v, %v, not %v", each.asked, result, err, each.result)
		}
		if sent := <-asked; !bytes.Equal(sent, frames[each.asked]) {
			t.Errorf("%s is %x, not %x", each.asked, sent, frames[each.asked])
		}
	}
}

// Many who try at once are one failure.
func TestFailures(t *testing.T) {
	found, begun := machine{}, time.Now()
	for i := 0; i < 16; i++ {
		found.failed(begun)
	}
	if found.failures != 1 || !found.shutUntil.IsZero() {
		t.Errorf("%d failures", found.failures)
	}
	found.failed(time.Now())
	found.failed(time.Now())
	if found.failures != 3 || found.shutUntil.IsZero() {
		t.Errorf("%d failures, until %v", found.failures, found.shutUntil)
	}
}
