// The remote memory client: framing, connections, retries and region routing.

package muster

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"time"
)

// Remote memory protocol, version 2. See docs/reference/memory-protocol.md.
const (
	magic           = 0xe7e7e7e7
	headerBytes     = 24
	payloadBytesMax = 16 << 20
	// Large transfers are split into chunks. The timeout applies to each chunk.
	chunkBytes = 4 << 20

	// Circuit breaker: after this many consecutive failures, calls fail fast for 1 s, doubling each time.
	failuresMax = 3
	backoffMax  = 30 * time.Second

	cmdAuth, cmdAlloc, cmdFree, cmdRealloc, cmdGrant = 0x0f, 0x10, 0x11, 0x12, 0x13
	cmdWrite, cmdRead, cmdCAS, cmdAdd, cmdStat       = 0x20, 0x21, 0x22, 0x23, 0x24
	cmdBatch, cmdError                               = 0x25, 0xff
)

// idempotent lists the commands that are safe to retry.
var idempotent = map[byte]bool{
	cmdFree: true, cmdRealloc: true, cmdGrant: true, cmdWrite: true, cmdRead: true, cmdStat: true,
}

var codes = map[int32]string{
	-1: "NOMEM", -2: "INVALID", -3: "CORRUPT", -4: "OVERFLOW", -5: "NETWORK",
	-6: "TIMEOUT", -7: "NOTFOUND", -8: "DENIED", -9: "QUOTA", -10: "BUSY",
}

// Handle identifies a region. It is valid on every node, for any caller with access to the region.
type Handle uint64

func (h Handle) String() string { return fmt.Sprintf("%016x", uint64(h)) }

func frame(command byte, handle Handle, request uint32, parts ...[]byte) []byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	buf := make([]byte, headerBytes, headerBytes+size)
	binary.BigEndian.PutUint32(buf, magic)
	buf[4], buf[5] = 2, command
	binary.BigEndian.PutUint64(buf[8:], uint64(handle))
	binary.BigEndian.PutUint32(buf[16:], uint32(size))
	binary.BigEndian.PutUint32(buf[20:], request)
	for _, part := range parts {
		buf = append(buf, part...)
	}
	return buf
}

func encodeUint64s(numbers ...uint64) []byte {
	buf := make([]byte, 0, 8*len(numbers))
	for _, number := range numbers {
		buf = binary.BigEndian.AppendUint64(buf, number)
	}
	return buf
}

type access struct {
	Host   string `json:"host"`
	Port   int    `json:"port"`
	Ticket string `json:"ticket"`
	CA     string `json:"ca_pem"`
	// Pin is the SHA-256 hash of the certificate of the node. The CA does not certify an untrusted node as a server.
	Pin string `json:"certificate_sha256"`
}

func (a access) address() string { return net.JoinHostPort(a.Host, strconv.Itoa(a.Port)) }

// connection is a multiplexed connection to a memory server. It allows many requests in flight.
type connection struct {
	socket  net.Conn
	timeout time.Duration
	sending sync.Mutex

	lock    sync.Mutex
	request uint32
	waiting map[uint32]chan response
	// broken is the reason why the connection was closed, or nil.
	broken error
}

type response struct {
	handle  Handle
	command byte
	payload []byte
}

func dial(to access, timeout time.Duration) (*connection, error) {
	block, _ := pem.Decode([]byte(to.CA))
	if block == nil {
		return nil, &Error{Code: "INTERNAL", Message: "the node returned no CA certificate"}
	}
	tlsConfig, err := tlsConfigFor(block.Bytes)
	if err != nil {
		return nil, err
	}
	if to.Pin != "" {
		tlsConfig.VerifyConnection = func(state tls.ConnectionState) error {
			if fmt.Sprintf("%x", sha256.Sum256(state.PeerCertificates[0].Raw)) != to.Pin {
				return errors.New("the memory server presented an unexpected certificate")
			}
			return nil
		}
	}
	socket, err := dialTLS(context.Background(), to.address(), tlsConfig, timeout)
	if err != nil {
		return nil, networkError(err)
	}
	conn := newConnection(socket, timeout)
	_, _, err = conn.call(cmdAuth, 0, []byte(to.Ticket))
	if err != nil {
		conn.abort(err)
	}
	return conn, err
}

func newConnection(socket net.Conn, timeout time.Duration) *connection {
	conn := &connection{socket: socket, timeout: timeout, waiting: map[uint32]chan response{}}
	go conn.readLoop()
	return conn
}

func (c *connection) call(command byte, handle Handle, parts ...[]byte) (Handle, []byte, error) {
	done := make(chan response, 1)
	c.lock.Lock()
	if c.broken != nil {
		defer c.lock.Unlock()
		return 0, nil, networkError(c.broken)
	}
	c.request++
	request := c.request
	c.waiting[request] = done
	if len(c.waiting) == 1 {
		setKeepalive(c.socket, true)
	}
	c.lock.Unlock()
	timer := time.AfterFunc(c.timeout, func() { c.abort(os.ErrDeadlineExceeded) })
	defer timer.Stop()
	c.sending.Lock()
	_, err := c.socket.Write(frame(command, handle, request, parts...))
	c.sending.Unlock()
	if err != nil {
		c.abort(err)
	}
	got, ok := <-done
	if !ok {
		return 0, nil, networkError(c.broken)
	}
	if got.command == cmdError {
		return 0, nil, decodeError(got.payload)
	}
	return got.handle, got.payload, nil
}

// abort closes the connection and fails all pending requests.
func (c *connection) abort(reason error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.broken != nil {
		return
	}
	c.broken = reason
	c.socket.Close()
	for _, each := range c.waiting {
		close(each)
	}
	c.waiting = nil
}

func (c *connection) isClosed() bool {
	c.lock.Lock()
	defer c.lock.Unlock()
	return c.broken != nil
}

func (c *connection) readLoop() {
	reader := bufio.NewReaderSize(c.socket, 64<<10)
	head := make([]byte, headerBytes)
	for {
		if _, err := io.ReadFull(reader, head); err != nil {
			c.abort(err)
			return
		}
		size := binary.BigEndian.Uint32(head[16:])
		if binary.BigEndian.Uint32(head) != magic || size > payloadBytesMax {
			c.abort(errors.New("malformed response"))
			return
		}
		payload := make([]byte, size)
		if _, err := io.ReadFull(reader, payload); err != nil {
			c.abort(err)
			return
		}
		request := binary.BigEndian.Uint32(head[20:])
		c.lock.Lock()
		if pending := c.waiting[request]; pending != nil {
			pending <- response{Handle(binary.BigEndian.Uint64(head[8:])), head[5], payload}
			delete(c.waiting, request)
			if len(c.waiting) == 0 {
				// An idle connection sends no probes, so that its regions survive a short outage of the network.
				setKeepalive(c.socket, false)
			}
		}
		c.lock.Unlock()
	}
}

func decodeError(payload []byte) error {
	apiError := &Error{Code: "INTERNAL", Message: "error response without a message"}
	if len(payload) >= 6 {
		number := int32(binary.BigEndian.Uint32(payload))
		apiError.Code, apiError.Message = codes[number], string(payload[6:])
		if apiError.Code == "" {
			apiError.Code = strconv.Itoa(int(number))
		}
	}
	return apiError
}

func networkError(err error) error {
	if isTimeout(err) {
		return &Error{Code: "TIMEOUT", Message: "the memory server is not responding"}
	}
	return &Error{Code: "NETWORK", Message: "the memory server cannot be reached", Details: err.Error()}
}

// hasCode reports whether err is an *Error with one of these codes.
func hasCode(err error, codes ...string) bool {
	var apiError *Error
	if errors.As(err, &apiError) {
		for _, code := range codes {
			if apiError.Code == code {
				return true
			}
		}
	}
	return false
}

// machine holds the connection to one memory server and its circuit breaker state.
type machine struct {
	connection *connection
	// failures counts consecutive failed connection attempts.
	failures          int
	failedAt, retryAt time.Time
}

func (m *machine) recordFailure(startedAt time.Time) {
	if startedAt.Before(m.failedAt) {
		// Concurrent attempts count as one failure.
		return
	}
	m.failedAt = time.Now()
	m.failures++
	if exponent := m.failures - failuresMax; exponent >= 5 {
		m.retryAt = time.Now().Add(backoffMax)
	} else if exponent >= 0 {
		m.retryAt = time.Now().Add(time.Second << exponent)
	}
}

// memory routes each request to the node that holds the region.
type memory struct {
	api       *api
	timeout   time.Duration
	lock      sync.Mutex
	machines  map[string]*machine
	addresses map[Handle]string
}

func newMemory(api *api, timeout time.Duration) *memory {
	return &memory{api: api, timeout: timeout, machines: map[string]*machine{}, addresses: map[Handle]string{}}
}

func (m *memory) close() {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, each := range m.machines {
		if each.connection != nil {
			each.connection.abort(net.ErrClosed)
		}
	}
}

// liveConnection returns the open connection to an address, or nil.
func (m *memory) liveConnection(address string) *connection {
	m.lock.Lock()
	defer m.lock.Unlock()
	if server := m.machines[address]; server != nil && server.connection != nil && !server.connection.isClosed() {
		return server.connection
	}
	return nil
}

// open looks up the node that holds a region or has capacity for a new one, and connects to it.
func (m *memory) open(query map[string]any) (*connection, string, error) {
	var to access
	if err := m.api.json("POST", "/memory/access", query, &to); err != nil {
		return nil, "", err
	}
	address := to.address()
	if live := m.liveConnection(address); live != nil {
		return live, address, nil
	}
	m.lock.Lock()
	if m.machines[address] == nil {
		m.machines[address] = &machine{}
	}
	backoff := time.Until(m.machines[address].retryAt)
	m.lock.Unlock()
	if backoff > 0 {
		return nil, "", &Error{
			Code: "NETWORK", Message: "the memory server is not responding", Details: address,
			Suggestion: fmt.Sprintf("retry in %.0f s", backoff.Seconds()),
		}
	}
	startedAt := time.Now()
	conn, err := dial(to, m.timeout)
	if hasCode(err, "NETWORK") {
		// No request has been sent yet, so a retry is always safe.
		conn, err = dial(to, m.timeout)
	}
	m.lock.Lock()
	defer m.lock.Unlock()
	server := m.machines[address]
	if err != nil {
		server.recordFailure(startedAt)
		return nil, "", err
	}
	server.failures = 0
	if server.connection != nil && !server.connection.isClosed() {
		// Another goroutine connected first.
		conn.abort(net.ErrClosed)
		return server.connection, address, nil
	}
	server.connection = conn
	return conn, address, nil
}

func (m *memory) call(command byte, handle Handle, parts ...[]byte) ([]byte, error) {
	payload, err := m.callOnce(command, handle, parts...)
	// Retry only after a lost connection. A retry after a timeout would double the wait.
	if !hasCode(err, "NETWORK") || !idempotent[command] {
		return payload, err
	}
	payload, err = m.callOnce(command, handle, parts...)
	if command == cmdFree && hasCode(err, "NOTFOUND") {
		// The first attempt succeeded.
		return nil, nil
	}
	return payload, err
}

func (m *memory) callOnce(command byte, handle Handle, parts ...[]byte) ([]byte, error) {
	m.lock.Lock()
	address := m.addresses[handle]
	m.lock.Unlock()
	connection := m.liveConnection(address)
	if connection == nil {
		var err error
		if connection, address, err = m.open(map[string]any{"handle": handle.String()}); err != nil {
			return nil, err
		}
		m.remember(handle, address)
	}
	_, payload, err := connection.call(command, handle, parts...)
	if hasCode(err, "NETWORK") {
		// The region may have failed over to another node.
		m.lock.Lock()
		delete(m.addresses, handle)
		m.lock.Unlock()
	}
	return payload, err
}

func (m *memory) remember(handle Handle, address string) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.addresses[handle] = address
}
