package muster

import (
	"bufio"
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

// Frames of remote memory, version 2: see docs/guides/remote-memory.md.
const (
	magic           = 0xe7e7e7e7
	headerBytes     = 24
	payloadBytesMax = 16 << 20
	// Each piece has the whole time for its answer.
	pieceBytes = 4 << 20

	connectTime = 10 * time.Second
	// After so many failures in a row a machine is left alone: for a second, then twice as long each time.
	failuresMax = 3
	shutTimeMax = 30 * time.Second

	cmdAuth, cmdAlloc, cmdFree, cmdRealloc, cmdGrant = 0x0f, 0x10, 0x11, 0x12, 0x13
	cmdWrite, cmdRead, cmdCAS, cmdAdd, cmdStat       = 0x20, 0x21, 0x22, 0x23, 0x24
	cmdError                                         = 0xff
)

// Done twice, they are as done once.
var repeatable = map[byte]bool{
	cmdFree: true, cmdRealloc: true, cmdGrant: true, cmdWrite: true, cmdRead: true, cmdStat: true,
}

var codes = map[int32]string{
	-1: "NOMEM", -2: "INVALID", -3: "CORRUPT", -4: "OVERFLOW", -5: "NETWORK",
	-6: "TIMEOUT", -7: "NOTFOUND", -8: "DENIED", -9: "QUOTA", -10: "BUSY",
}

// Handle names a region of the cluster: it is good on every machine, for who may use it.
type Handle uint64

func (h Handle) String() string { return fmt.Sprintf("%016x", uint64(h)) }

func frame(command byte, handle Handle, request uint32, parts ...[]byte) []byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	made := make([]byte, headerBytes, headerBytes+size)
	binary.BigEndian.PutUint32(made, magic)
	made[4], made[5] = 2, command
	binary.BigEndian.PutUint64(made[8:], uint64(handle))
	binary.BigEndian.PutUint32(made[16:], uint32(size))
	binary.BigEndian.PutUint32(made[20:], request)
	for _, part := range parts {
		made = append(made, part...)
	}
	return made
}

func words(numbers ...uint64) []byte {
	made := make([]byte, 0, 8*len(numbers))
	for _, number := range numbers {
		made = binary.BigEndian.AppendUint64(made, number)
	}
	return made
}

type access struct {
	Host   string `json:"host"`
	Port   int    `json:"port"`
	Ticket string `json:"ticket"`
	CA     string `json:"ca_pem"`
}

func (a access) place() string { return net.JoinHostPort(a.Host, strconv.Itoa(a.Port)) }

// connection is one with a memory server. Many requests can be under way.
type connection struct {
	socket  net.Conn
	timeout time.Duration
	sending sync.Mutex

	lock    sync.Mutex
	request uint32
	waiting map[uint32]chan answer
	// broken says why it was cut.
	broken error
}

type answer struct {
	handle  Handle
	command byte
	payload []byte
}

func dial(to access, timeout time.Duration) (*connection, error) {
	block, _ := pem.Decode([]byte(to.CA))
	if block == nil {
		return nil, &Error{Code: "INTERNAL", Message: "the node gives no certificate of its CA"}
	}
	trusted, err := trusting(block.Bytes)
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{Timeout: connectTime}
	if timeout < connectTime {
		dialer.Timeout = timeout
	}
	socket, err := tls.DialWithDialer(dialer, "tcp", to.place(), trusted)
	if err != nil {
		return nil, failure(err)
	}
	made := newConnection(socket, timeout)
	_, _, err = made.ask(cmdAuth, 0, []byte(to.Ticket))
	if err != nil {
		made.cut(err)
	}
	return made, err
}

func newConnection(socket net.Conn, timeout time.Duration) *connection {
	made := &connection{socket: socket, timeout: timeout, waiting: map[uint32]chan answer{}}
	go made.listen()
	return made
}

func (c *connection) ask(command byte, handle Handle, parts ...[]byte) (Handle, []byte, error) {
	answered := make(chan answer, 1)
	c.lock.Lock()
	if c.broken != nil {
		defer c.lock.Unlock()
		return 0, nil, failure(c.broken)
	}
	c.request++
	request := c.request
	c.waiting[request] = answered
	c.lock.Unlock()
	patience := time.AfterFunc(c.timeout, func() { c.cut(os.ErrDeadlineExceeded) })
	defer patience.Stop()
	c.sending.Lock()
	_, err := c.socket.Write(frame(command, handle, request, parts...))
	c.sending.Unlock()
	if err != nil {
		c.cut(err)
	}
	got, isAnswered := <-answered
	if !isAnswered {
		return 0, nil, failure(c.broken)
	}
	if got.command == cmdError {
		return 0, nil, refusal(got.payload)
	}
	return got.handle, got.payload, nil
}

// cut ends it, for all who wait.
func (c *connection) cut(why error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.broken != nil {
		return
	}
	c.broken = why
	c.socket.Close()
	for _, each := range c.waiting {
		close(each)
	}
	c.waiting = nil
}

func (c *connection) isCut() bool {
	c.lock.Lock()
	defer c.lock.Unlock()
	return c.broken != nil
}

func (c *connection) listen() {
	reader := bufio.NewReaderSize(c.socket, 64<<10)
	head := make([]byte, headerBytes)
	for {
		if _, err := io.ReadFull(reader, head); err != nil {
			c.cut(err)
			return
		}
		size := binary.BigEndian.Uint32(head[16:])
		if binary.BigEndian.Uint32(head) != magic || size > payloadBytesMax {
			c.cut(errors.New("the answer makes no sense"))
			return
		}
		payload := make([]byte, size)
		if _, err := io.ReadFull(reader, payload); err != nil {
			c.cut(err)
			return
		}
		request := binary.BigEndian.Uint32(head[20:])
		c.lock.Lock()
		if waits := c.waiting[request]; waits != nil {
			waits <- answer{Handle(binary.BigEndian.Uint64(head[8:])), head[5], payload}
			delete(c.waiting, request)
		}
		c.lock.Unlock()
	}
}

func refusal(payload []byte) error {
	told := &Error{Code: "INTERNAL", Message: "the node does not say why"}
	if len(payload) >= 6 {
		number := int32(binary.BigEndian.Uint32(payload))
		told.Code, told.Message = codes[number], string(payload[6:])
		if told.Code == "" {
			told.Code = strconv.Itoa(int(number))
		}
	}
	return told
}

func failure(err error) error {
	if isTimeout(err) {
		return &Error{Code: "TIMEOUT", Message: "the memory server does not answer"}
	}
	return &Error{Code: "NETWORK", Message: "the memory server cannot be reached", Details: err.Error()}
}

func isTimeout(err error) bool {
	var slow net.Error
	return errors.As(err, &slow) && slow.Timeout()
}

// hasCode tells whether err is an *Error with one of these codes.
func hasCode(err error, codes ...string) bool {
	var told *Error
	if errors.As(err, &told) {
		for _, code := range codes {
			if told.Code == code {
				return true
			}
		}
	}
	return false
}

// machine is one with a memory server.
type machine struct {
	connection *connection
	// failures to connect, in a row; after some of them it is left alone for a while.
	failures            int
	failedAt, shutUntil time.Time
}

func (m *machine) failed(begun time.Time) {
	if begun.Before(m.failedAt) {
		// Many who try at once are one failure.
		return
	}
	m.failedAt = time.Now()
	m.failures++
	if more := m.failures - failuresMax; more >= 5 {
		m.shutUntil = time.Now().Add(shutTimeMax)
	} else if more >= 0 {
		m.shutUntil = time.Now().Add(time.Second << more)
	}
}

// memory knows which machine has a region.
type memory struct {
	api      *api
	timeout  time.Duration
	lock     sync.Mutex
	machines map[string]*machine
	homes    map[Handle]string
}

func newMemory(api *api, timeout time.Duration) *memory {
	return &memory{api: api, timeout: timeout, machines: map[string]*machine{}, homes: map[Handle]string{}}
}

func (m *memory) close() {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, each := range m.machines {
		if each.connection != nil {
			each.connection.cut(net.ErrClosed)
		}
	}
}

// known gives the connection with a machine, unless there is none that works.
func (m *memory) known(place string) *connection {
	m.lock.Lock()
	defer m.lock.Unlock()
	if found := m.machines[place]; found != nil && found.connection != nil && !found.connection.isCut() {
		return found.connection
	}
	return nil
}

// open finds the way to a region, or to room for one.
func (m *memory) open(wanted map[string]any) (*connection, string, error) {
	var to access
	if err := m.api.json("POST", "/memory/access", wanted, &to); err != nil {
		return nil, "", err
	}
	place := to.place()
	if known := m.known(place); known != nil {
		return known, place, nil
	}
	m.lock.Lock()
	if m.machines[place] == nil {
		m.machines[place] = &machine{}
	}
	shut := time.Until(m.machines[place].shutUntil)
	m.lock.Unlock()
	if shut > 0 {
		return nil, "", &Error{
			Code: "NETWORK", Message: "the memory server does not answer", Details: place,
			Suggestion: fmt.Sprintf("it is tried again in %.0f s", shut.Seconds()),
		}
	}
	begun := time.Now()
	made, err := dial(to, m.timeout)
	if hasCode(err, "NETWORK") {
		// It was cut before anything was asked: to try again does no harm, whatever is asked next.
		made, err = dial(to, m.timeout)
	}
	m.lock.Lock()
	defer m.lock.Unlock()
	found := m.machines[place]
	if err != nil {
		found.failed(begun)
		return nil, "", err
	}
	found.failures = 0
	if found.connection != nil && !found.connection.isCut() {
		// Somebody else was faster.
		made.cut(net.ErrClosed)
		return found.connection, place, nil
	}
	found.connection = made
	return made, place, nil
}

func (m *memory) ask(command byte, handle Handle, parts ...[]byte) ([]byte, error) {
	answer, err := m.askOnce(command, handle, parts...)
	// Who has waited in vain is not to wait again.
	if !hasCode(err, "NETWORK") || !repeatable[command] {
		return answer, err
	}
	answer, err = m.askOnce(command, handle, parts...)
	if command == cmdFree && hasCode(err, "NOTFOUND") {
		// The first one was heard.
		return nil, nil
	}
	return answer, err
}

func (m *memory) askOnce(command byte, handle Handle, parts ...[]byte) ([]byte, error) {
	m.lock.Lock()
	place := m.homes[handle]
	m.lock.Unlock()
	connection := m.known(place)
	if connection == nil {
		var err error
		if connection, place, err = m.open(map[string]any{"handle": handle.String()}); err != nil {
			return nil, err
		}
		m.remember(handle, place)
	}
	_, answer, err := connection.ask(command, handle, parts...)
	if hasCode(err, "NETWORK") {
		// Another machine may have it now.
		m.lock.Lock()
		delete(m.homes, handle)
		m.lock.Unlock()
	}
	return answer, err
}

func (m *memory) remember(handle Handle, place string) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.homes[handle] = place
}
